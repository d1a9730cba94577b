package messages

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func outboxRequeueCommand(app *cli.App) *cobra.Command {
	return outboxOperationCommand(app, "requeue [NUMBER...]", "Let dead messages be published again",
		func(db *database.DB) operation {
			return operation{verb: "requeues", participle: "requeued", noun: "dead messages", apply: db.Outbox.Requeue}
		})
}

func outboxRetryCommand(app *cli.App) *cobra.Command {
	return outboxOperationCommand(app, "retry [NUMBER...]", "Publish messages now that are due at a later time",
		func(db *database.DB) operation {
			return operation{
				verb: "publishes before their time, which cannot be taken back,", participle: "made due", noun: "delayed messages", apply: db.Outbox.RetryNow, unchangedHint: "The others are due already, or being published.",
				state: outboxstore.Pending,
			}
		})
}

func outboxDiscardCommand(app *cli.App) *cobra.Command {
	return outboxOperationCommand(app, "discard [NUMBER...]", "Delete dead messages: they will never be published",
		func(db *database.DB) operation {
			return operation{verb: "deletes", participle: "deleted", noun: "dead messages", apply: db.Outbox.Discard}
		})
}

func outboxOperationCommand(app *cli.App, use, short string, newOperation func(*database.DB) operation) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short}
	filter := addOutboxFilterFlags(cmd)
	var all bool
	cmd.Flags().BoolVar(&all, "all", false, "all messages that this command can change")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		seqs, err := parseSeqs(args)
		if err != nil {
			return err
		}
		if err := validateSelection(cmd, outboxFilterFlags, seqs, all); err != nil {
			return err
		}
		return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			o := newOperation(db)
			o.list = func(ctx context.Context, after int64) ([]int64, error) {
				f := filter()
				f.State, f.After, f.Limit = cmp.Or(o.state, outboxstore.Dead), after, outboxstore.MaxPage
				for {
					rows, err := db.Outbox.List(ctx, f)
					if err != nil || len(rows) == 0 {
						return nil, err
					}
					f.After = rows[len(rows)-1].Seq
					rows = slices.DeleteFunc(rows, func(row outboxstore.Row) bool {
						return row.State == outboxstore.Pending && !row.Envelope.DueAt.After(time.Now())
					})
					if len(rows) > 0 {
						return seqsOf(rows, func(row outboxstore.Row) int64 { return row.Seq }), nil
					}
				}
			}
			return runOperation(ctx, app, o, seqs)
		})
	}
	return app.WithYesFlag(cmd)
}

func seqsOf[Row any](rows []Row, seq func(Row) int64) []int64 {
	seqs := make([]int64, len(rows))
	for i, row := range rows {
		seqs[i] = seq(row)
	}
	return seqs
}
