package messages

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file defines the bulk changes of the outbox, except republish. Each command fills in an operation, which says
// which rows are eligible, which method of the store changes them, and what to tell the user. runOperation runs it.

func outboxRequeueCommand(app *cli.App) *cobra.Command {
	return outboxOperationCommand(app, "requeue [NUMBER...]", "Queue dead messages for publishing again",
		`Queue dead messages for publishing again. A running forwarder publishes them. Each message gets a
new number, and its rejection count is reset.`, outboxRequeue)
}

// outboxRequeue returns the operation of requeue. edit also uses it, to explain an unchanged message.
func outboxRequeue(db *database.DB) operation {
	return operation{
		promptFormat:  "requeue %s",
		participle:    "requeued",
		requiredState: stateDead,
		isEligible:    isDead,
		removesNumber: true,
		apply:         db.Outbox.Requeue,
	}
}

func outboxRetryCommand(app *cli.App) *cobra.Command {
	const long = `Make scheduled or retrying messages due now. A running forwarder publishes them. For dead messages,
use "outbox requeue". Each retry uses an attempt.

Without --failed, filters and --all also select scheduled messages that have never failed. Publishing
them early cannot be undone.`

	failed := new(bool)
	retry := func(db *database.DB) operation {
		return operation{
			promptFormat:   "publish %s ahead of schedule. This cannot be undone",
			participle:     "queued for publishing",
			requiredState:  "scheduled or retrying",
			isEligible:     canRetryNow,
			apply:          db.Outbox.RetryNow,
			outboxState:    outboxstore.Pending,
			alreadyDueHint: "If a due message is not published, check the forwarder, the broker, and earlier messages with the same ordering key.",
			warning:        "Each retry uses an attempt. A message becomes dead if the broker rejects its last attempt.",
			failedFlag:     failed,
		}
	}

	cmd := outboxOperationCommand(app, "retry [NUMBER...]", "Publish scheduled or retrying messages now", long, retry)
	return withFailedFlag(failed, cmd)
}

func outboxDiscardCommand(app *cli.App) *cobra.Command {
	const long = "Permanently delete dead messages. A deleted message cannot be requeued. For a pending or scheduled\n" +
		"message, use \"outbox cancel\"."

	discard := func(db *database.DB) operation {
		return operation{
			promptFormat:  "permanently delete %s",
			participle:    "deleted",
			requiredState: stateDead,
			isEligible:    isDead,
			removesNumber: true,
			apply:         db.Outbox.Discard,
			cancelHint:    cancelHint("outbox"),
		}
	}

	return outboxOperationCommand(app, "discard [NUMBER...]", "Permanently delete dead messages", long, discard)
}

// outboxOperationCommand returns a command that applies the result of newOperation to the outbox
// messages that its numbers or filters select.
//
// The operation's functions are methods of a store, so newOperation runs only once the database is open. The command
// adds the fields that these operations share: search, pagesByNumber, readStatus and listPage.
func outboxOperationCommand(
	app *cli.App,
	use, short, long string,
	newOperation func(*database.DB) operation,
) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Long: long + selectionHelp}
	filter := addOutboxFilterFlags(cmd)
	query := addSearchFlags(cmd)
	var all bool
	cmd.Flags().BoolVar(&all, "all", false, "select all messages that this command applies to")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		seqs, err := parseSeqs(args)
		if err != nil {
			return err
		}

		if err := validateSelection(cmd, "topic", seqs, all); err != nil {
			return err
		}

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			o := newOperation(db)
			o.search = newSearcher(app, db, storage.Outbox, *query)
			o.pagesByNumber = true
			o.readStatus = func(ctx context.Context, seq int64) (rowStatus, error) { return readOutboxStatus(ctx, db, seq) }

			o.listPage = func(ctx context.Context, after int64) ([]rowStatus, error) {
				f := filter()

				// Only retry sets outboxState. requeue and discard apply to dead rows.
				f.State = cmp.Or(o.outboxState, outboxstore.Dead)
				f.After = after
				f.Limit = outboxstore.MaxPage

				// A stored state can be wider than the operation's: retry lists the pending rows, but applies only
				// to those that are not due yet. Passing o.isEligible keeps the others out of a selection by filter.
				rows, err := listOutbox(ctx, db, f, o.isEligible)
				return mapSlice(rows, func(row outboxRow) rowStatus { return row.status }), err
			}

			return runOperation(ctx, app, cmd, o, seqs)
		})
	}

	return app.WithYesFlag(cmd)
}
