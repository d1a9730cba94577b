package messages

// This file tells the user what a bulk change did. A skipped row is one that the operation did not
// apply to when it was selected. An unchanged row was passed to the store, which did not change it.

import (
	"fmt"
	"io"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
)

// explainRow returns a sentence that reports the state of a skipped or unchanged row, followed by outcome.
//
// outcome is a clause such as "nothing was replayed". A row that does not exist needs no outcome.
func (o operation) explainRow(row operator.Row, outcome string) string {
	state := row.StateName()
	switch {
	case !row.Exists():
		return fmt.Sprintf("Message %d was not found.", row.Seq)
	case o.order.AppliesTo(row):
		return fmt.Sprintf("Message %d is still %s; %s.", row.Seq, state, outcome)
	case o.skipsAsAlreadyDue(state):
		return fmt.Sprintf("Message %d is %s and already due; %s.", row.Seq, state, outcome)
	case state == o.requiredState && row.Erased:
		return fmt.Sprintf("Message %d is %s, but its data was erased; %s.", row.Seq, state, outcome)
	case state == stateEdited:
		return fmt.Sprintf("Message %d is the original version of an edited message, not %s; %s.",
			row.Seq, o.requiredState, outcome)
	}

	return fmt.Sprintf("Message %d is %s, not %s; %s.", row.Seq, state, o.requiredState, outcome)
}

// skipsAsAlreadyDue reports whether o is a retry command that skips a row in this state because it is already due.
//
// Only the retry commands have an alreadyDueHint. They apply to every retrying row whose due time is in the future, so
// a retrying row that they skip is due. The caller must already know that o skips the row.
func (o operation) skipsAsAlreadyDue(state string) bool {
	return o.alreadyDueHint != "" && (isDueWithoutFailure(state) || state == stateRetrying)
}

// reportSkipped is explainSkipped for the edit command, which reads its row itself and has no skippedRows.
func (o operation) reportSkipped(app *cli.App, row operator.Row, outcome string) {
	o.explainSkipped(app, skippedRows{reportedSingly: []operator.Row{row}}, outcome)
}

// explainSkipped prints the state of the first skipped rows, a count of the others, and the hints that apply.
func (o operation) explainSkipped(app *cli.App, skipped skippedRows, outcome string) {
	for _, row := range skipped.reportedSingly {
		app.Notef("%s", o.explainRow(row, outcome))
	}

	if skipped.countedOnly.total > 0 {
		app.Notef("Also skipped: %s.", skipped.countedOnly.describe())
	}

	states := slices.Concat(mapSlice(skipped.reportedSingly, operator.Row.StateName), skipped.countedOnly.states)
	if slices.ContainsFunc(states, o.skipsAsAlreadyDue) {
		app.Notef("%s", o.alreadyDueHint)
	}

	isCancelable := func(state string) bool { return isDueWithoutFailure(state) || state == stateScheduled }
	if o.cancelHint != "" && slices.ContainsFunc(states, isCancelable) {
		app.Notef("%s", o.cancelHint)
	}

	o.noteRunning(app, states)
	o.noteRenumbering(app, states)
}

// noteRunning prints the operation's hint for running messages, if it has one and states includes running.
func (o operation) noteRunning(app *cli.App, states []string) {
	if o.runningHint != "" && slices.Contains(states, stateRunning) {
		app.Notef("%s", o.runningHint)
	}
}

const renumberedHint = "A message gets a new number when it is replayed or requeued. To look it up by message ID, run: watermill-inbox find ID"

// noteRenumbering explains that a replayed or requeued message gets a new number. It prints this
// hint if o applies to dead messages and states includes the empty state of a row that was not found.
func (o operation) noteRenumbering(app *cli.App, states []string) {
	if o.requiredState == stateDead && slices.Contains(states, "") {
		app.Notef("%s", renumberedHint)
	}
}

// reportUnchanged reports the n messages that the store left unchanged after the user confirmed the operation. It
// prints the state of those in rows, and only a count for the rest.
//
// The store returns only a count, so Order.Apply has read the rows again, and collected up to limit that still look
// unchanged. If it found fewer than both limit and n, the missing rows look changed although this command did not
// change them. Another process must have done so.
func (o operation) reportUnchanged(app *cli.App, rows []operator.Row, n, limit int) {
	for _, row := range rows {
		app.Notef("%s", o.explainRow(row, "it was not "+o.participle))
	}

	if n != len(rows) {
		rest := pluralize(n-len(rows), "messages")
		if len(rows) == limit {
			app.Notef("Also not %s: %s.", o.participle, rest)
		} else { // Order.Apply had room for these rows, but did not find them
			app.Notef("Another process changed %s before this command did.", rest)
		}
	}

	// The hint explains only a row that the store left unchanged although the operation still applies to its state.
	if o.unchangedHint != "" && slices.ContainsFunc(rows, o.order.AppliesTo) {
		app.Notef("%s", o.unchangedHint)
	}

	states := mapSlice(rows, operator.Row.StateName)
	o.noteRunning(app, states)
	o.noteRenumbering(app, states)
}

// showChanged prints the result of a bulk change, such as "2 of 3 messages replayed". changed.Skipped counts only the
// rows that a replay by filter has left out for their risks, and not the other skipped rows.
func showChanged(app *cli.App, o operation, changed changedJSON) error {
	return app.Print(changed, func(w io.Writer) {
		line := fmt.Sprintf("%d of %s %s", changed.Changed, pluralize(changed.Asked, "messages"), o.participle)
		if changed.Skipped > 0 {
			line += ", and " + pluralize(changed.Skipped, "messages") + " skipped"
		}
		render.Row(w, line)
	})
}
