package messages

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

func inboxReplayCommand(app *cli.App) *cobra.Command {
	return inboxOperationCommand(app, "replay [NUMBER...]", "Let dead messages be handled again, by their consumer",
		func(db *database.DB) operation {
			return operation{verb: "replays", participle: "replayed", noun: "dead messages", apply: db.Inbox.ReplayDead, page: deadPager(db), unchangedHint: notDeadHint}
		})
}

func inboxDiscardCommand(app *cli.App) *cobra.Command {
	return inboxOperationCommand(app, "discard [NUMBER...]", "Delete dead messages: they will never be handled",
		func(db *database.DB) operation {
			return operation{verb: "deletes", participle: "deleted", noun: "dead messages", apply: db.Inbox.DiscardDead, page: deadPager(db), unchangedHint: notDeadHint}
		})
}

const (
	notDeadHint    = `The others are not dead any more, or not yet: see "inbox list --state waiting". Or another message has taken their identity.`
	notWaitingHint = "The others do not wait any more, or are being tried."
	listDeadHint   = `See "inbox list" for the dead messages.`
	notMadeDueHint = notWaitingHint + " Or they are due already: if they stay so, they are behind an earlier message of their ordering key, or no running handler has their consumer and topic."
)

func deadPager(db *database.DB) func(context.Context, inboxstore.DeadFilter) ([]int64, error) {
	return func(ctx context.Context, f inboxstore.DeadFilter) ([]int64, error) {
		rows, err := db.Inbox.ListDead(ctx, f)
		return seqsOf(rows, func(row inboxstore.DeadRow) int64 { return row.Seq }), err
	}
}

func waitingPager(db *database.DB) func(context.Context, inboxstore.DeadFilter) ([]int64, error) {
	return func(ctx context.Context, f inboxstore.DeadFilter) ([]int64, error) {
		rows, err := db.Inbox.ListWaiting(ctx, f)
		return seqsOf(rows, func(row inboxstore.WaitingRow) int64 { return row.Seq }), err
	}
}

func inboxRetryCommand(app *cli.App) *cobra.Command {
	return inboxOperationCommand(app, "retry [NUMBER...]", "Let waiting messages have their next try now",
		func(db *database.DB) operation {
			return operation{verb: "retries", participle: "made due", noun: "waiting messages", apply: db.Inbox.RetryNow, page: waitingPager(db), unchangedHint: notMadeDueHint}
		})
}

func inboxGiveUpCommand(app *cli.App) *cobra.Command {
	return inboxOperationCommand(app, "give-up [NUMBER...]", "Make waiting messages dead: they are not tried again",
		func(db *database.DB) operation {
			return operation{verb: "gives up", participle: "made dead", noun: "waiting messages", apply: db.Inbox.GiveUp, page: waitingPager(db), unchangedHint: notWaitingHint, changedHint: listDeadHint}
		})
}

func inboxOperationCommand(app *cli.App, use, short string, newOperation func(*database.DB) operation) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short}
	filter := addInboxFilterFlags(cmd)
	var all bool
	cmd.Flags().BoolVar(&all, "all", false, "all messages that this command can change")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		seqs, err := parseSeqs(args)
		if err != nil {
			return err
		}
		if err := validateSelection(cmd, inboxFilterFlags, seqs, all); err != nil {
			return err
		}
		return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			o := newOperation(db)
			o.list = func(ctx context.Context, after int64) ([]int64, error) {
				f := filter()
				f.After, f.Limit = after, inboxstore.MaxPage
				return o.page(ctx, f)
			}
			return runOperation(ctx, app, o, seqs)
		})
	}
	return app.WithYesFlag(cmd)
}
