//go:build extended

package cost_test

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// page is the number of messages that the operations list, claim or purge at a time.
const page = 5

// operations run while no filled message is due. They leave no due message behind.
var operations = slices.Concat(inboxOperations, ignoredOperations, digestOperations, bulkOperations, outboxOperations, shortcutOperations, readOperations, searchOperations, gaugeOperations, purgeOperations, otherOperations, summaryChecks, summaryOperations, throttleOperatorOperations)

// inHandlers holds the operations that run statements without the library's planner settings. Only
// those statements can get custom plans.
var inHandlers = slices.DeleteFunc(slices.Clone(operations), func(o operation) bool {
	return !slices.Contains([]string{
		"inbox: deduplicate", "inbox: renamed consumer", "inbox: lease", "inbox: count failures", "inbox: accept and handle",
		"inbox: retry and replay a broker's message", "inbox: wait behind a retry", "inbox: check an ordering key", "inbox: check several messages",
		"inbox: summarize the stored messages", "inbox: drop ignored messages", "shortcuts: claim", "shortcuts: complete",
		"inbox: reschedule, cancel, find and erase", "outbox: append and forward", "outbox: reschedule, cancel, find and erase",
	}, o.name)
})

// besideBacklog holds the operations that run beside due messages.
var besideBacklog = slices.Concat(named("backlog, ", readOperations), named("backlog, ", gaugeOperations), named("backlog, ", summaryChecks), named("backlog, ", shortcutOperations), []operation{
	{"backlog, inbox: claim", func(ctx context.Context, f *fixture) { claimPage(ctx, f.queues) }},
	{"backlog, inbox: claim for an idle consumer", func(ctx context.Context, f *fixture) {
		equal(0, len(must(queuetest.Inbox(f.work, idle.consumer).Claim(ctx, claimRequest))))
	}},
	{"backlog, inbox: claim for an idle consumer that had an ordering key", func(ctx context.Context, f *fixture) {
		e := f.accepted()
		e.Consumer = "formerly keyed"
		e.OrderingKey = f.id()
		must(f.in.AcceptOwn(ctx, e))
		queue := queuetest.Inbox(f.work, e.Consumer)
		equal(1, must(queue.Release(ctx, []outboxstore.Release{{Lease: claim(ctx, queue, 1)[0]}})))
		equal(true, must(f.in.Cancel(ctx, e.Consumer, e.Message.UUID)).InTime)
		queue.WakeUp()
		equal(0, len(must(queue.Claim(ctx, claimRequest))))
	}},
	{"backlog, outbox: claim", func(ctx context.Context, f *fixture) { claimPage(ctx, f.out) }},
	{"backlog, outbox: claim beside paused topics", func(ctx context.Context, f *fixture) {
		forwardFiltered(ctx, f, storage.ExceptTopics(subject.topic, neighbor.topic))
	}},
	{"backlog, outbox: claim one topic", func(ctx context.Context, f *fixture) {
		forwardFiltered(ctx, f, storage.OnlyTopics(idle.topic))
	}},
})

func named(prefix string, operations []operation) []operation {
	operations = slices.Clone(operations)
	for i := range operations {
		operations[i].name = prefix + operations[i].name
	}
	return operations
}

var claimRequest = outboxstore.ClaimRequest{Owner: "test", Limit: page, Lease: time.Hour}

// claimPage claims twice, because a claim starts where the previous one stopped.
func claimPage(ctx context.Context, queue outboxstore.Source) {
	for range 2 {
		equal(page, len(must(queue.Claim(ctx, claimRequest))))
	}
}

// claim returns the leases of the next n messages. A claim may stop before it has found them.
func claim(ctx context.Context, queue outboxstore.Source, n int) []outboxstore.Lease {
	return claimWith(ctx, queue, storage.ClaimOptions{}, n)
}

func claimWith(ctx context.Context, queue outboxstore.Source, opts storage.ClaimOptions, n int) (leases []outboxstore.Lease) {
	for len(leases) < n {
		check(ctx.Err())
		queuetest.Of(queue).WakeUp()
		for _, c := range must(queue.Claim(ctx, queuetest.WithOptions(claimRequest, opts))) {
			leases = append(leases, c.Lease)
		}
	}

	equal(n, len(leases))
	return leases
}
