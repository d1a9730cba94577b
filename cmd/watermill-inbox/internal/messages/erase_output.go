package messages

import (
	"fmt"
	"io"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
)

// This file prints the reports of erase.

// erasureJSON is the output of erase. A box is omitted if it was not selected, or not reached.
type erasureJSON struct {
	DryRun   bool        `json:"dry_run"`
	Complete bool        `json:"complete"` // false after an error, or if there are unverified or unattributed messages
	Inbox    *erasedJSON `json:"inbox,omitempty"`
	Outbox   *erasedJSON `json:"outbox,omitempty"`

	Canceled   []unfinishedJSON  `json:"canceled,omitempty"`   // the unfinished and dead messages that the erasure cancels
	Spared     []unfinishedJSON  `json:"spared,omitempty"`     // the messages that remain because of --finished-only
	Unverified []erasure.Message `json:"unverified,omitempty"` // possible copies that were skipped
	NotReached []string          `json:"not_reached"`          // other places that can still hold the data
}

// erasedJSON holds the counts for the inbox or the outbox.
type erasedJSON struct {
	Messages int `json:"messages"` // stored messages, except those that were already erased
	Canceled int `json:"canceled"` // how many of them were unfinished or dead
	Errors   int `json:"errors"`   // error texts that were stored apart from their messages

	Spared       int `json:"spared,omitempty"`       // messages that remain because of --finished-only
	Unattributed int `json:"unattributed,omitempty"` // unfinished or dead inbox messages that were skipped because their tenant is unknown
}

// unfinishedJSON identifies a message that an erasure cancels or spares.
type unfinishedJSON struct {
	Consumer  string `json:"consumer,omitempty"` // omitted for an outbox message
	Topic     string `json:"topic,omitempty"`
	MessageID string `json:"message_id"`
	Seq       int64  `json:"seq,omitempty"` // omitted if only the broker has the message
	State     string `json:"state"`         // before the erasure, as in find
}

func newErasureJSON(r operator.ErasureReport) erasureJSON {
	var unfinished []unfinishedJSON
	for _, m := range r.Unfinished {
		unfinished = append(unfinished, unfinishedJSON{
			Consumer:  m.Consumer,
			Topic:     m.Topic,
			MessageID: m.MessageID,
			Seq:       m.Seq,
			State:     string(m.State),
		})
	}

	j := erasureJSON{
		DryRun:     r.Erasure.DryRun,
		Complete:   r.IsComplete(),
		Inbox:      newErasedJSON(r.Inbox),
		Outbox:     newErasedJSON(r.Outbox),
		Unverified: r.Unverified,
		NotReached: r.NotReached,
	}
	if r.Erasure.FinishedOnly {
		j.Spared = unfinished
	} else {
		j.Canceled = unfinished
	}

	return j
}

// newErasedJSON returns the counts of a box, or nil if the box was not selected or not reached.
func newErasedJSON(b *erasure.StoreResult) *erasedJSON {
	if b == nil {
		return nil
	}
	return &erasedJSON{Messages: b.Messages, Canceled: b.Canceled, Errors: b.Errors, Spared: b.Spared, Unattributed: b.Unattributed}
}

// printErasurePrompt writes the dry run that the user is about to confirm to standard error.
func printErasurePrompt(app *cli.App, r operator.ErasureReport) {
	for _, line := range erasureCounts(r) {
		app.Notef("%s", line)
	}
	if app.Yes { // no user reads the rest in time, and the result repeats it
		return
	}

	for _, m := range r.FirstUnfinished() {
		app.Notef("%s", describeUnfinished(r, m))
	}
	if n := r.UnlistedUnfinished(); n > 0 {
		app.Notef("and %d more, which --dry-run lists", n)
	}

	printErasureNotes(app, r)
	app.Notef("%s", r.ArrivalRule())
}

// printErasure prints the result of an erasure or a dry run.
func printErasure(app *cli.App, r operator.ErasureReport) error {
	err := app.Print(newErasureJSON(r), func(w io.Writer) {
		for _, m := range r.Unfinished {
			render.Row(w, describeUnfinished(r, m))
		}

		for _, line := range erasureCounts(r) {
			render.Row(w, line)
		}

		for _, place := range r.NotReached {
			render.Row(w, "not reached: "+place)
		}

		for _, m := range r.Unverified {
			render.Row(w, fmt.Sprintf("not erased: message %q of consumer %q", m.MessageID, m.Consumer))
		}
	})

	// The notes come last, so that a long list does not push them off the screen.
	printErasureNotes(app, r)
	return err
}

// printErasureNotes writes the report's summary, hints and warnings to standard error.
func printErasureNotes(app *cli.App, r operator.ErasureReport) {
	app.Notef("%s", r.Summary())
	for _, hint := range r.Hints() {
		app.Notef("%s", render.Clean(hint, render.MaxSentence))
	}

	cancelWarning := r.CancelWarning()
	if cancelWarning != "" && r.Erasure.DryRun {
		cancelWarning += " To spare these messages, add --finished-only."
	}

	for _, warning := range []string{cancelWarning, r.SparedWarning(), r.UnverifiedWarning(), r.UnattributedWarning()} {
		if warning != "" {
			app.Notef("WARNING: %s", warning)
		}
	}
}

// erasureCounts describes the result of each box.
func erasureCounts(r operator.ErasureReport) (lines []string) {
	format := "%s: erased %s and %s, and canceled %d of the messages"
	if r.Erasure.DryRun {
		format = "%s: would erase %s and %s, and cancel %d of the messages"
	}

	add := func(box string, b *erasure.StoreResult) {
		if b == nil {
			lines = append(lines, box+": not changed")
			return
		}

		messages := pluralize(b.Messages, "messages")
		errorTexts := pluralize(b.Errors, "error texts")
		lines = append(lines, fmt.Sprintf(format, box, messages, errorTexts, b.Canceled))
	}

	add("inbox", r.Inbox)
	add("outbox", r.Outbox)

	if n := r.Unattributed(); n > 0 {
		lines = append(lines, "not erased: "+pluralize(n, "unfinished or dead inbox messages")+" whose tenant is unknown")
	}

	return lines
}

// describeUnfinished returns the line for a message that the erasure cancels or spares.
func describeUnfinished(r operator.ErasureReport, m inbox.UnfinishedMessage) string {
	var verb string
	switch e := r.Erasure; {
	case e.FinishedOnly && e.DryRun:
		verb = "would spare"
	case e.FinishedOnly:
		verb = "spared"
	case e.DryRun:
		verb = "would cancel"
	default:
		verb = "canceled"
	}

	place := fmt.Sprintf("of consumer %q", m.Consumer)
	if m.Consumer == "" {
		place = fmt.Sprintf("in outbox topic %q", m.Topic)
	}

	return fmt.Sprintf("%s: %s message %q %s", verb, r.StateOf(m), m.MessageID, place)
}
