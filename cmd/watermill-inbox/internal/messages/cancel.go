package messages

// This file implements cancel, and the part that it shares with reschedule. Both are called amendments: they change
// messages one by one, and report for each whether the change was in time. It is too late if, for example, a handler
// or forwarder already has the message.

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
)

// amendmentsJSON is the output of cancel and reschedule.
type amendmentsJSON struct {
	changedJSON
	DueAt    *time.Time      `json:"due_at,omitempty"`
	Messages []amendmentJSON `json:"messages"`
}

// amendmentJSON is the result for one message.
type amendmentJSON struct {
	Seq       int64  `json:"seq,omitempty"`
	Consumer  string `json:"consumer,omitempty"`
	Topic     string `json:"topic,omitempty"`
	MessageID string `json:"message_id,omitempty"`
	InTime    bool   `json:"in_time"`
	Succeeded bool   `json:"succeeded,omitempty"` // too late, because the message's leased handler has returned nil
	State     string `json:"state"`               // as in the output of find; empty if the message was not found
	Sentence  string `json:"sentence"`
}

// amendHelp ends the help of cancel and reschedule.
func (b messageBox) amendHelp() string {
	applies := `The command applies to stored messages that are pending, scheduled or retrying. It is too late for a
running message, and for a message that the broker will redeliver. It is also too late to cancel a
message whose leased handler has already succeeded.`
	if b.name == "outbox" {
		applies = `The command applies to pending and scheduled messages. It is too late once a forwarder may have
passed the message to the broker, which includes retrying and requeued messages.`
	}
	return "\n\n" + applies + `

Select the messages either by number or with --id. A number that is also the ID of another message
is rejected; use --id instead.

The command changes each message in a separate transaction, and reports its state afterward. The
exit code is 1 if the command was too late for any message, or did not find it.`
}

// cancelHint tells a user of discard how to remove a message that is not dead.
func cancelHint(box string) string {
	return "To withdraw a pending or scheduled message, run: watermill-inbox " + box + " cancel NUMBER"
}

func cancelCommand(app *cli.App, b messageBox) *cobra.Command {
	var s amendmentSelection

	cmd := &cobra.Command{
		Use:   "cancel [NUMBER...]",
		Short: "Cancel pending or scheduled messages",
		Long: "Cancel messages, so that they are never delivered. This cannot be undone. The ID of a canceled\n" +
			"message stays in use until its row is purged. Canceling a canceled message succeeds." + b.amendHelp(),
		Example: cli.Examples(
			b.name+" cancel 17", "Cancel message number 17",
			b.name+" cancel --"+b.nameKind+" "+b.exampleName+" --id timeout-4711", "Cancel a message by its ID",
		),
	}

	s.addFlags(cmd, b)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var noDueTime func(now time.Time) time.Time
		return cancelOrReschedule(cmd, args, app, b, s, noDueTime)
	}
	return app.WithYesFlag(cmd)
}

// amendment is one run of cancel or reschedule.
type amendment struct {
	box              messageBox
	store            controlStore
	messages         *operator.Box
	verb, participle string    // "cancel" and "canceled", or "reschedule" and "rescheduled"; verb also selects the action
	due              time.Time // the new due time, which confirm sets; zero for cancel
}

// cancelOrReschedule reschedules the selected messages to the time that due returns, or cancels them if
// due is nil.
func cancelOrReschedule(
	cmd *cobra.Command,
	args []string,
	app *cli.App,
	b messageBox,
	s amendmentSelection,
	due func(now time.Time) time.Time,
) error {
	if err := s.parse(cmd, b, args); err != nil {
		return err
	}

	return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
		targets, err := s.resolveTargets(ctx, app, db, b)
		if err != nil {
			return err
		}

		printFilters(app, cmd)
		a := amendment{box: b, store: b.store(db), messages: b.open(db), verb: "cancel", participle: "canceled"}
		if due != nil {
			a.verb = "reschedule"
			a.participle = "rescheduled"
		}

		if err := a.confirm(ctx, app, targets, due); err != nil {
			return err
		}

		return a.applyAll(ctx, app, targets)
	})
}

// canPassToStore reports whether t is passed to the store, which decides whether the change is in time. A message that
// was not found is not passed. Neither is the saved original version of an edited message: the store selects by ID,
// which both versions share, so it would change the new version instead. The same goes for a message whose ID a
// different message has taken.
func (t amendmentTarget) canPassToStore() bool {
	return t.finding.State != "" && t.row.OwnsID()
}

// confirm lists the messages with their states, and asks for confirmation. For reschedule, it also sets a.due to the
// result of due, so that the stored time is the one that the prompt showed. due is nil for cancel.
func (a *amendment) confirm(ctx context.Context, app *cli.App, targets []amendmentTarget, due func(now time.Time) time.Time) error {
	candidates := slices.DeleteFunc(slices.Clone(targets), func(t amendmentTarget) bool { return !t.canPassToStore() })
	if len(candidates) == 0 {
		// There is nothing to confirm. A script that lacks --yes must still fail now, and not only on the day when a
		// message is found.
		return app.RequireYesOrTerminal()
	}

	for _, t := range candidates {
		state := strings.ReplaceAll(t.finding.String(), "\n", " ")
		app.Notef("%s: %s", t.label(), render.Clean(state, render.MaxSentence))
	}

	count := pluralize(len(candidates), "messages")
	if due == nil {
		return app.Confirm(ctx, "cancel %s, unless it is too late. This cannot be undone", count)
	}

	// finding.Now is the database's time. Forwarders and subscribers compare due times with that clock.
	now := candidates[0].finding.Now
	a.due = due(now)
	if !a.due.After(now) {
		return app.Confirm(ctx, "make %s due immediately, because %s is not in the future", count, render.Time(a.due))
	}

	return app.Confirm(ctx, "reschedule %s to %s, unless it is too late", count, render.Time(a.due))
}

// applyAll changes each message in its own transaction, and prints the results. A message that is too late or not found
// does not stop the others, but makes the command fail. After an error, applyAll stops and prints the results
// so far.
func (a *amendment) applyAll(ctx context.Context, app *cli.App, targets []amendmentTarget) error {
	result := amendmentsJSON{
		Asked:    len(targets),
		DueAt:    render.JSONTime(a.due),
		Messages: []amendmentJSON{},
	}

	var failure error
	for _, t := range targets {
		j, changed, err := a.apply(ctx, app, t)
		if err != nil {
			failure = fmt.Errorf("stopped at %s: %w", t.label(), err)
			break
		}

		if changed {
			result.Changed++
		}
		if !j.InTime {
			failure = cli.ErrReported
		}

		result.Messages = append(result.Messages, j)
	}

	err := app.Print(result, func(w io.Writer) {
		for i, j := range result.Messages {
			render.Row(w, targets[i].label()+": "+lineBreaksToSpaces.Replace(j.Sentence))
		}
		render.Row(w, fmt.Sprintf("%d of %s %s", result.Changed, pluralize(result.Asked, "messages"), a.participle))
	})

	// After a reschedule in the inbox, tell the user how soon a running service notices the new due time.
	if result.Changed > 0 && !a.due.IsZero() && a.box.name == "inbox" {
		app.Notef("%s", pollingHint)
	}

	if err != nil {
		return err
	}
	return failure
}

// apply cancels or reschedules one message, writes the audit line if that changed it, and describes its state
// afterward.
func (a *amendment) apply(ctx context.Context, app *cli.App, t amendmentTarget) (j amendmentJSON, changed bool, err error) {
	before := t.finding.State
	result := inbox.ChangeResult{State: before}
	if t.canPassToStore() {
		if a.verb == "cancel" {
			result, err = a.store.Cancel(ctx, t.consumerOrTopic, t.messageID)
		} else {
			result, err = a.store.Reschedule(ctx, t.consumerOrTopic, t.messageID, a.due)
		}
		if err != nil {
			return j, false, err
		}

		// Canceling a canceled message succeeds, but changes nothing. Neither does a reschedule to the same time.
		keepsDueTime := a.verb == "reschedule" && t.finding.At.Equal(a.due)
		changed = result.InTime && before != inbox.StateCanceled && !keepsDueTime
		if changed {
			const messagesChanged = 1
			app.Audit(a.box.name+" "+a.verb, t.consumerOrTopic+" "+t.messageID, messagesChanged)
		}

		// Read the message again, into t.finding, to describe it. If that fails, the result of the change is still
		// valid. The finding from before the change is then cleared, so that describe uses the result's state instead.
		if _, err := t.loadFinding(ctx, a.messages, result.State); err != nil {
			app.Notef("%v", err)
			t.finding = inbox.Finding{}
		}
	}

	j = amendmentJSON{
		Seq:       cmp.Or(t.seq, t.finding.Seq),
		MessageID: t.messageID,
		InTime:    result.InTime,
		Succeeded: result.Succeeded,
		State:     string(result.State),
	}
	if a.box.name == "outbox" {
		j.Topic = t.consumerOrTopic
	} else {
		j.Consumer = t.consumerOrTopic
	}

	j.Sentence = a.describe(t, result, changed)
	return j, changed, nil
}

// describe returns the sentence that tells the user what happened to t.
func (a *amendment) describe(t amendmentTarget, result inbox.ChangeResult, changed bool) string {
	state := t.finding.String()
	if t.finding.State == "" {
		state = "its state is " + string(result.State)
	}

	// The outbox can answer "too late" for a message that is still waiting to be published (StateStaged), or that is
	// already canceled. That happens only if a forwarder may have passed the message to the broker. The state alone
	// would seem to contradict the answer, so the sentence gives that reason.
	looksUnpublished := result.State == inbox.StateStaged ||
		(result.State == inbox.StateCanceled && a.verb == "cancel")

	switch {
	case result.State == "":
		return "not found"
	case t.row.IsOriginal():
		return "not " + a.participle + ", because this is the original version of an edited message"
	case t.row.Displaced && result.State != inbox.StateDead:
		return "not " + a.participle + ", because " + msgstate.DisplacedRetry
	case changed && a.verb == "cancel":
		return state
	case changed:
		return "rescheduled; " + state
	case result.InTime:
		return "already " + state
	case result.Succeeded:
		return "too late, because " + msgstate.TooLateAfterSuccess + "; " + state
	case a.box.name == "outbox" && looksUnpublished:
		return "too late, because the broker may already have received it; " + state
	}

	return "too late; " + state
}
