//go:build extended

package cost_test

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

var gaugeOperations = []operation{
	{"inbox: gauges of all consumers", func(ctx context.Context, f *fixture) {
		all := must(f.in.StoredByConsumer(ctx, subject.consumer, idle.consumer, neighbor.consumer))
		equal(inboxstore.Stored{}, all[idle.consumer])
		equal(true, all[subject.consumer].Dead > 0)
	}},
	{"inbox: check for blocked retries", func(ctx context.Context, f *fixture) {
		for _, queue := range []string{retryQueue(subject.consumer), subject.consumer, retryQueue(idle.consumer)} {
			f.statement(ctx, "inbox_wakeup.sql has_due_keyed_row", queue)
		}
	}},
}
