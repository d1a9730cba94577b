//go:build extended

package cost_test

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

const day = 24 * time.Hour

var retention = purge.Retention{Processed: 7 * day, Stored: day, Forwarded: day, Dead: 30 * day}

// purgeOperations purge a few expired messages to the end of the series, beside many others.
var purgeOperations = slices.Concat(registryOperations, []operation{
	{"purge", func(ctx context.Context, f *fixture) {
		f.grow(garbage, f.filled[idPrefix(garbage[0], subject)]+1, subject)
		equal(true, purgeLag(ctx, f) > day)
		for purgeChunk(ctx, f, page) >= page {
		}
		equal(0, purgeLag(ctx, f))
	}},
})

// purgeSeries purges half of the expired messages, and measures the next chunk. size is the number
// of each kind.
func purgeSeries(size int) []operation {
	return []operation{
		{"", func(ctx context.Context, f *fixture) { purgeChunk(ctx, f, size/2) }},
		{"purge a later chunk", func(ctx context.Context, f *fixture) {
			equal(true, purgeChunk(ctx, f, page) >= page)
			equal(true, purgeLag(ctx, f) > day)
		}},
	}
}

// purgeChunk purges the inbox and the outbox, and returns the larger number of deleted rows.
func purgeChunk(ctx context.Context, f *fixture, limit int) int64 {
	return max(
		must(f.in.Purge(ctx, inboxstore.Retention{Processed: retention.Processed, Stored: retention.Stored, Dead: retention.Dead}, limit)),
		must(f.out.Purge(ctx, outboxstore.PurgePolicy{Forwarded: retention.Forwarded, Dead: retention.Dead, Chunk: limit})),
	)
}

func purgeLag(ctx context.Context, f *fixture) time.Duration {
	return max(must(storeapi.InboxOf(f.in).PurgeLag().WithRetention(retention)(ctx)), must(storeapi.OutboxOf(f.out).PurgeLag.WithRetention(retention)(ctx)))
}
