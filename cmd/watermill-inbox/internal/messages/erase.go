package messages

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/erasure"
)

// This file implements erase, which removes the payloads, metadata and error texts of messages from the boxes: the
// inbox and the outbox. Package erasure does the work. The command runs it twice, first as a dry run whose counts
// the user confirms.
//
// An erasure of a tenant skips two kinds of inbox message, and warns about them. An unattributed message has no
// known tenant yet. An unverified message has the ID of one of the tenant's outbox messages, but may belong to
// another tenant.

// erasureJSON is the output of erase. A box is omitted if it was not selected, or not reached.
type erasureJSON struct {
	DryRun   bool        `json:"dry_run"`
	Complete bool        `json:"complete"` // false after an error
	Inbox    *erasedJSON `json:"inbox,omitempty"`
	Outbox   *erasedJSON `json:"outbox,omitempty"`

	Unverified []erasure.Message `json:"unverified,omitempty"` // possible copies that were skipped
	NotReached []string          `json:"not_reached"`          // other places that can still hold the data
}

// erasedJSON holds the counts for the inbox or the outbox.
type erasedJSON struct {
	Messages int `json:"messages"` // stored messages, except those that were already erased
	Canceled int `json:"canceled"` // how many of them were unfinished or dead
	Errors   int `json:"errors"`   // error texts that were stored apart from their messages

	Unattributed int `json:"unattributed,omitempty"` // unfinished or dead inbox messages that were skipped because their tenant is unknown
}

// EraseCommand returns the erase command.
func EraseCommand(app *cli.App) *cobra.Command {
	var e inbox.Erasure
	cmd := &cobra.Command{
		Use:   "erase",
		Short: "Erase the data of a message or a tenant",
		Long: `Erase the payloads, metadata and error texts of messages in the inbox and the outbox, in every state.
IDs, tenants and idempotency keys are kept, so duplicates are still skipped. A processed message
without stored data is not counted, but is marked as erased, so that it is also skipped after inbox forget.

Erasing cancels every selected message that is unfinished or dead. Such a message is never delivered
and cannot be replayed. The command counts these messages before it asks for confirmation.

Select the messages with --id, --tenant or both. With only --consumer, the outbox is not changed.
With only --topic, the inbox is not changed.

--tenant also erases the inbox's copies of the tenant's outbox messages, unless only one of --consumer
and --topic is set. It does not find other messages that were stored without a tenant. It counts
the unfinished or dead inbox messages whose tenant is not yet known. Repeat the command after these
have run, or erase them with --id.

--id also erases the reused- rows that hold other payloads with that ID.

Stop the producers of the messages first. It is safe to repeat the command. The result lists what it
does not reach, such as the broker, logs and backups. The command fails if PostgreSQL's row-level
security can hide rows from its role.

The command erases the inbox first, and includes matching messages that arrive while the prompt is
open. After an error, it prints the counts so far and exits with code 1. Run it again to finish. It
also exits with code 1 if --id matches no message. A tenant without data is not an error. Neither
are possible copies and messages with an unknown tenant, which the command skips.`,
		Example: cli.Examples(
			"erase --tenant acme --dry-run", "Count the data of a tenant",
			"erase --tenant acme", "Erase it",
			"erase --id order-4711 --consumer billing", "Erase one consumer's copy of a message",
		),
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cli.Usagef("erase takes no arguments; select the messages with --id or --tenant")
			}
			return nil
		},
	}

	flags := cmd.Flags()
	flags.Var(&onceValue{value: &e.MessageID}, "id", "erase the messages with this ID (not a message number)")
	flags.Var(&onceValue{value: &e.Tenant}, "tenant", "erase the messages of this tenant")
	flags.Var(&onceValue{value: &e.Consumer}, "consumer",
		"erase only in this inbox consumer, and in --topic if that is set")
	flags.Var(&onceValue{value: &e.Topic}, "topic", "erase only in this outbox topic, and in --consumer if that is set")
	flags.BoolVar(&e.DryRun, "dry-run", false, "count the data, and change nothing")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		selectors, err := describeErasureFlags(cmd)
		if err != nil {
			return err
		}
		if e.MessageID == "" && e.Tenant == "" {
			return cli.Usagef("no messages selected; specify --id or --tenant; see watermill-inbox erase --help")
		}

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			printFilters(app, cmd)
			return runErasure(ctx, app, db, e, selectors)
		})
	}

	return app.WithYesFlag(cmd)
}

// describeErasureFlags validates the flags that select messages. It returns them as text such as
// "id=order-4711 consumer=billing", for the prompt and the audit line.
func describeErasureFlags(cmd *cobra.Command) (string, error) {
	var selectors []string
	for _, name := range []string{"id", "tenant", "consumer", "topic"} {
		value := cmd.Flags().Lookup(name).Value.(*onceValue)
		if value.uses == 0 {
			continue
		}
		if value.uses > 1 {
			return "", cli.Usagef("--%s is repeated; run erase once for each value", name)
		}

		// Reject an empty value, because an unset variable in a script would widen the selection.
		if problem := textProblem(value.String()); problem != "" {
			return "", cli.Usagef("--%s %s", name, problem)
		}

		selectors = append(selectors, name+"="+value.String())
	}

	return strings.Join(selectors, " "), nil
}

// runErasure counts the data that e selects, asks for confirmation, erases the data, and writes the audit line. With
// e.DryRun, it only counts. selectors describes e for the prompt and the audit line.
func runErasure(ctx context.Context, app *cli.App, db *database.DB, e inbox.Erasure, selectors string) error {
	boxes := selectBoxes(app, e)

	// Count first, so that the user sees what the erasure cancels before confirming it.
	dryRun := e
	dryRun.DryRun = true

	counted, err := eraseBoxes(ctx, db, boxes, dryRun)
	if err != nil {
		return fmt.Errorf("nothing was erased: %w", err)
	}

	total := counted.total()

	// The dry run has found no data. The command ends in this block, unless it is a real erasure that includes the
	// inbox.
	if total == (erasedJSON{}) {
		if !e.DryRun {
			// The command may end without a prompt. A script that lacks --yes must still fail now, and not only on
			// the day when there is data.
			if err := app.RequireYesOrTerminal(); err != nil {
				return err
			}
		}

		// If the command ends here, the counts of the dry run are its result. That result must show the user's own
		// --dry-run, not the one that was set for counting.
		final := counted
		final.DryRun = e.DryRun

		// "No data matches" would be wrong if messages were skipped. show warns about those instead.
		skipsMessages := len(counted.Unverified) > 0 || counted.unattributed() != 0
		if !skipsMessages {
			if err := explainNoData(ctx, app, db, boxes, e); err != nil {
				return final.showAndFail(app, err)
			}
		}

		// The counts omit processed inbox messages that have only a deduplication record. A real erasure of the inbox
		// must go on and mark them as erased. A rebuild, in which "inbox forget" deletes those records so that the
		// messages are handled again, would otherwise bring the data back. The outbox has no such messages.
		if e.DryRun || counted.Inbox == nil {
			return final.show(app)
		}

		app.Notef("The counts omit processed messages without stored data. Erasing marks them, so that a rebuild skips them.")
	}

	if total.Canceled > 0 {
		app.Notef("WARNING: erasing cancels %s. A canceled message is never delivered and cannot be replayed.",
			pluralize(total.Canceled, "unfinished or dead messages"))
	}
	if e.DryRun {
		return counted.show(app)
	}

	app.Notef("%s", strings.Join(counted.lines(), "\n"))
	err = app.Confirm(ctx, "permanently erase the data that matches %q, including that of messages added since this count", selectors)
	if err != nil {
		return err
	}

	// The audit line is written also after an error, because the work that was done until then remains.
	erased, err := eraseBoxes(ctx, db, boxes, e)
	app.Audit("erase", selectors, erased.total().Messages)
	if err != nil {
		return erased.showAndFail(app, fmt.Errorf("the erasure is incomplete; run the command again: %w", err))
	}

	return erased.show(app)
}

// selectBoxes returns the boxes that e applies to, and tells the user if it leaves one out. A consumer narrows only the
// inbox, and a topic only the outbox. If the user narrows one box, the other is left out, because the erasure would
// apply to all of its consumers or topics.
func selectBoxes(app *cli.App, e inbox.Erasure) []messageBox {
	switch {
	case e.Consumer != "" && e.Topic == "":
		app.Notef("The outbox is not included, because --consumer is set without --topic.")
		return []messageBox{inboxBox}
	case e.Topic != "" && e.Consumer == "":
		app.Notef("The inbox is not included, because --topic is set without --consumer.")
		return []messageBox{outboxBox}
	}

	return []messageBox{inboxBox, outboxBox}
}

// eraseBoxes runs an erasure or a dry run. After an error, the result counts the work that was done.
func eraseBoxes(ctx context.Context, db *database.DB, boxes []messageBox, e inbox.Erasure) (erasureJSON, error) {
	stores := map[string]erasure.Store{}
	for _, b := range boxes {
		stores[b.name] = b.store(db)
	}

	// The store of a box that is not selected is nil, and Erase skips it.
	r := storeapi.Erase(ctx, stores["inbox"], stores["outbox"], e)
	return erasureJSON{
		DryRun:     e.DryRun,
		Complete:   r.Err() == nil,
		Inbox:      newErasedJSON(r.Inbox),
		Outbox:     newErasedJSON(r.Outbox),
		Unverified: r.Unverified,
		NotReached: r.NotReached,
	}, r.Err()
}

// newErasedJSON returns the counts of a box, or nil if the box was not selected or not reached.
func newErasedJSON(b *erasure.StoreResult) *erasedJSON {
	if b == nil {
		return nil
	}
	return &erasedJSON{Messages: b.Messages, Canceled: b.Canceled, Errors: b.Errors, Unattributed: b.Unattributed}
}

// explainNoData tells the user why the erasure e has found no data. If e names a message ID that the boxes do not
// have, the ID is probably wrong, and it returns cli.ErrReported. A known message or a tenant without data is not an
// error.
func explainNoData(ctx context.Context, app *cli.App, db *database.DB, boxes []messageBox, e inbox.Erasure) error {
	if e.MessageID == "" {
		app.Notef("No data matches. It may be processed, erased or purged already. Otherwise check the spelling, and erase messages that were stored without a tenant with --id.")
		return nil
	}

	for _, b := range boxes {
		found, err := b.store(db).Find(ctx, inbox.Lookup{MessageID: e.MessageID})
		if err != nil {
			return err
		}

		for _, f := range found {
			name := cmp.Or(f.Consumer, f.Topic)
			anyName := e.Consumer == "" && e.Topic == ""
			nameMatches := anyName || name == e.Consumer || name == e.Topic
			tenantMatches := e.Tenant == "" || e.Tenant == f.Tenant

			if nameMatches && tenantMatches {
				app.Notef("The message has no data to erase: %s", output.Clean(f.String(), output.MaxSentence))
				return nil
			}
		}
	}

	app.Notef("No message matches. --id takes a message ID, not a number. To look up an ID, run: watermill-inbox find ID")
	return cli.ErrReported
}

// total adds up the counts of both boxes. It omits Unattributed, which counts skipped messages.
func (r erasureJSON) total() (total erasedJSON) {
	for _, j := range []*erasedJSON{r.Inbox, r.Outbox} {
		if j != nil {
			total.Messages += j.Messages
			total.Canceled += j.Canceled
			total.Errors += j.Errors
		}
	}
	return total
}

// unattributed returns the number of inbox messages that were skipped because their tenant is unknown.
func (r erasureJSON) unattributed() int {
	if r.Inbox == nil {
		return 0
	}
	return r.Inbox.Unattributed
}

// lines describes the result of each box.
func (r erasureJSON) lines() (lines []string) {
	format := "%s: erased %s and %s, and canceled %d of the messages"
	if r.DryRun {
		format = "%s: would erase %s and %s, and cancel %d of the messages"
	}

	add := func(box string, j *erasedJSON) {
		if j == nil {
			lines = append(lines, box+": not changed")
			return
		}

		messages := pluralize(j.Messages, "messages")
		errorTexts := pluralize(j.Errors, "error texts")
		lines = append(lines, fmt.Sprintf(format, box, messages, errorTexts, j.Canceled))
	}

	add("inbox", r.Inbox)
	add("outbox", r.Outbox)

	if n := r.unattributed(); n > 0 {
		lines = append(lines, "not erased: "+pluralize(n, "unfinished or dead inbox messages")+" whose tenant is unknown")
	}

	return lines
}

// showAndFail prints the counts so far and returns failure. If printing fails, it returns that error instead.
func (r erasureJSON) showAndFail(app *cli.App, failure error) error {
	if err := r.show(app); err != nil {
		return err
	}
	return failure
}

// show warns about skipped messages, and prints the result.
func (r erasureJSON) show(app *cli.App) error {
	if n := len(r.Unverified); n > 0 {
		app.Notef("WARNING: the erasure skips %s with the ID of one of the tenant's outbox messages, which may belong to another tenant. "+
			"Check each message, and erase a copy with --id and --consumer, without --tenant.",
			pluralize(n, "inbox messages"))
	}

	if n := r.unattributed(); n > 0 {
		app.Notef("WARNING: the erasure skips %s whose tenant is unknown until the service's middlewares have run. "+
			"Repeat the erasure after these messages have run, or erase them with --id, without --tenant.",
			pluralize(n, "inbox messages"))
	}

	return app.Print(r, func(w io.Writer) {
		for _, line := range r.lines() {
			output.Row(w, line)
		}

		for _, place := range r.NotReached {
			output.Row(w, "not reached: "+place)
		}

		for _, m := range r.Unverified {
			output.Row(w, fmt.Sprintf("not erased: message %q of consumer %q", m.MessageID, m.Consumer))
		}
	})
}
