package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// purgeChunk is how many rows of a kind are deleted in one transaction.
const purgeChunk = 1000

// purgeKind is a kind of row that is deleted by its age.
type purgeKind struct {
	flag, noun string
	age        *age
}

func (t *tool) inboxPurge() *cobra.Command {
	cmd := &cobra.Command{Use: "purge", Short: "Delete what has been kept for long enough", Args: noArgs}
	kinds := []purgeKind{
		{flag: "processed", noun: "processed rows (a message that comes again after that is handled again)"},
		{flag: "stored", noun: "payloads of accepted messages that were handled"},
		{flag: "dead", noun: "dead messages and records of failures"},
	}
	return t.purge(cmd, kinds, func(ctx context.Context, db *database) (int64, error) {
		return db.inbox.Purge(ctx, inboxstore.Retention{
			Processed: time.Duration(*kinds[0].age), Stored: time.Duration(*kinds[1].age), Dead: time.Duration(*kinds[2].age),
		}, purgeChunk)
	})
}

func (t *tool) outboxPurge() *cobra.Command {
	cmd := &cobra.Command{Use: "purge", Short: "Delete what has been kept for long enough", Args: noArgs}
	kinds := []purgeKind{
		{flag: "forwarded", noun: "published messages (appending one again after that publishes it again)"},
		{flag: "dead", noun: "dead messages"},
	}
	return t.purge(cmd, kinds, func(ctx context.Context, db *database) (int64, error) {
		return db.outbox.Purge(ctx, outboxstore.PurgePolicy{
			Forwarded: time.Duration(*kinds[0].age), Dead: time.Duration(*kinds[1].age), Chunk: purgeChunk,
		})
	})
}

func (t *tool) purge(cmd *cobra.Command, kinds []purgeKind, chunk func(context.Context, *database) (int64, error)) *cobra.Command {
	for i, kind := range kinds {
		kinds[i].age = ageFlag(cmd.Flags(), kind.flag, 0, "delete "+kind.noun+" older than this, such as 7d")
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var what []string
		for _, kind := range kinds {
			if *kind.age > 0 {
				what = append(what, fmt.Sprintf("%s older than %s", kind.noun, kind.age))
			}
		}
		if len(what) == 0 {
			return usage("say what to delete: --%s AGE", kinds[0].flag)
		}
		return t.with(cmd.Context(), func(ctx context.Context, db *database) error {
			if err := t.confirm(ctx, "deletes %s", strings.Join(what, ", and ")); err != nil {
				return err
			}
			return t.purgeAll(ctx, func() (int64, error) { return chunk(ctx, db) })
		})
	}
	return t.confirmed(cmd)
}

// purgeAll deletes chunk by chunk until nothing is left to delete.
func (t *tool) purgeAll(ctx context.Context, chunk func() (int64, error)) error {
	var total int64
	p := t.progress("deleted")
	for {
		began := time.Now()
		n, err := chunk()
		total += n
		if err = errors.Join(err, ctx.Err()); err != nil {
			return fmt.Errorf("%d were deleted before this: %w", total, err)
		}
		if n == 0 {
			break
		}
		p.at(total, 0)
		timeutil.Throttle(ctx, began)
	}
	return t.show(map[string]int64{"deleted": total}, func(w io.Writer) { line(w, fmt.Sprintf("%d deleted", total)) })
}
