package messages

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

func inboxReplay(app *cli.App) *cobra.Command {
	return inboxOperation(app, "replay [NUMBER...]", "Let dead messages be handled again, by their consumer",
		func(db *database.DB) operation {
			return operation{verb: "replays", done: "replayed", noun: "dead messages", do: db.Inbox.ReplayDead, page: pageOfDead(db), left: notDead}
		})
}

func inboxDiscard(app *cli.App) *cobra.Command {
	return inboxOperation(app, "discard [NUMBER...]", "Delete dead messages: they will never be handled",
		func(db *database.DB) operation {
			return operation{verb: "deletes", done: "deleted", noun: "dead messages", do: db.Inbox.DiscardDead, page: pageOfDead(db), left: notDead}
		})
}

const (
	notDead    = `The others are not dead any more, or not yet: see "inbox list --state waiting". Or another message has taken their identity.`
	notWaiting = "The others do not wait any more, or are being tried."
	seeDead    = `See "inbox list" for the dead messages.`
	notMadeDue = notWaiting + " Or they are due already: if they stay so, they are behind an earlier message of their ordering key, or no running handler has their consumer and topic."
)

func pageOfDead(db *database.DB) func(context.Context, inboxstore.DeadFilter) ([]int64, error) {
	return func(ctx context.Context, f inboxstore.DeadFilter) ([]int64, error) {
		rows, err := db.Inbox.ListDead(ctx, f)
		return numbersOf(rows, func(row inboxstore.DeadRow) int64 { return row.Seq }), err
	}
}

func pageOfWaiting(db *database.DB) func(context.Context, inboxstore.DeadFilter) ([]int64, error) {
	return func(ctx context.Context, f inboxstore.DeadFilter) ([]int64, error) {
		rows, err := db.Inbox.ListWaiting(ctx, f)
		return numbersOf(rows, func(row inboxstore.WaitingRow) int64 { return row.Seq }), err
	}
}

func inboxRetry(app *cli.App) *cobra.Command {
	return inboxOperation(app, "retry [NUMBER...]", "Let waiting messages have their next try now",
		func(db *database.DB) operation {
			return operation{verb: "retries", done: "made due", noun: "waiting messages", do: db.Inbox.RetryNow, page: pageOfWaiting(db), left: notMadeDue}
		})
}

func inboxGiveUp(app *cli.App) *cobra.Command {
	return inboxOperation(app, "give-up [NUMBER...]", "Make waiting messages dead: they are not tried again",
		func(db *database.DB) operation {
			return operation{verb: "gives up", done: "made dead", noun: "waiting messages", do: db.Inbox.GiveUp, page: pageOfWaiting(db), left: notWaiting, then: seeDead}
		})
}

func inboxOperation(app *cli.App, use, short string, of func(*database.DB) operation) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short}
	filter := inboxFilter(cmd)
	var all bool
	cmd.Flags().BoolVar(&all, "all", false, "all messages that this command can change")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		seqs, err := numbers(args)
		if err != nil {
			return err
		}
		if err := chosen(cmd, inboxFilters, seqs, all); err != nil {
			return err
		}
		return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			o := of(db)
			o.list = func(ctx context.Context, after int64) ([]int64, error) {
				f := filter()
				f.After, f.Limit = after, inboxstore.MaxPage
				return o.page(ctx, f)
			}
			return operate(ctx, app, o, seqs)
		})
	}
	return app.WithYesFlag(cmd)
}
