package messages

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/config"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// purgeKind is a kind of row with its own age flag.
type purgeKind struct {
	flag, noun string
	age        *config.Age
}

func inboxPurgeCommand(app *cli.App) *cobra.Command {
	cmd := &cobra.Command{Use: "purge", Short: "Delete what has been kept for long enough", Args: cli.NoArgs}
	kinds := []purgeKind{
		{flag: "processed", noun: "processed rows (a message that comes again after that is handled again)"},
		{flag: "stored", noun: "payloads of accepted messages that were handled"},
		{flag: "dead", noun: "dead messages and records of failures"},
	}
	return purgeCommand(app, cmd, kinds, func(ctx context.Context, db *database.DB) (int64, error) {
		return db.Inbox.Purge(ctx, inboxstore.Retention{
			Processed: time.Duration(*kinds[0].age), Stored: time.Duration(*kinds[1].age), Dead: time.Duration(*kinds[2].age),
		}, database.PurgeChunk)
	})
}

func outboxPurgeCommand(app *cli.App) *cobra.Command {
	cmd := &cobra.Command{Use: "purge", Short: "Delete what has been kept for long enough", Args: cli.NoArgs}
	kinds := []purgeKind{
		{flag: "forwarded", noun: "published messages (appending one again after that publishes it again)"},
		{flag: "dead", noun: "dead messages"},
	}
	return purgeCommand(app, cmd, kinds, func(ctx context.Context, db *database.DB) (int64, error) {
		return db.Outbox.Purge(ctx, outboxstore.PurgePolicy{
			Forwarded: time.Duration(*kinds[0].age), Dead: time.Duration(*kinds[1].age), Chunk: database.PurgeChunk,
		})
	})
}

func purgeCommand(app *cli.App, cmd *cobra.Command, kinds []purgeKind, chunk func(context.Context, *database.DB) (int64, error)) *cobra.Command {
	for i, kind := range kinds {
		kinds[i].age = config.AgeFlag(cmd.Flags(), kind.flag, 0, "delete "+kind.noun+" older than this, such as 7d")
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var descriptions []string
		for _, kind := range kinds {
			if *kind.age > 0 {
				descriptions = append(descriptions, fmt.Sprintf("%s older than %s", kind.noun, kind.age))
			}
		}
		if len(descriptions) == 0 {
			return cli.Usagef("say what to delete: --%s AGE", kinds[0].flag)
		}
		return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			if err := app.Confirm(ctx, "deletes %s", strings.Join(descriptions, ", and ")); err != nil {
				return err
			}
			return purgeAll(ctx, app, func() (int64, error) { return chunk(ctx, db) })
		})
	}
	return app.WithYesFlag(cmd)
}

// purgeAll calls chunk until it deletes no more rows.
func purgeAll(ctx context.Context, app *cli.App, chunk func() (int64, error)) error {
	var total int64
	p := app.NewProgress("deleted")
	for {
		start := time.Now()
		n, err := chunk()
		total += n
		if err = errors.Join(err, ctx.Err()); err != nil {
			return fmt.Errorf("%d were deleted before this: %w", total, err)
		}
		if n == 0 {
			break
		}
		p.Report(total, 0)
		timeutil.Throttle(ctx, start)
	}
	return app.Print(map[string]int64{"deleted": total}, func(w io.Writer) { output.Row(w, fmt.Sprintf("%d deleted", total)) })
}
