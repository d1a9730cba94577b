//go:build extended

package cost_test

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

var outboxOperations = []operation{
	{"outbox: append and forward", func(ctx context.Context, f *fixture) {
		a := f.envelope()
		b := f.envelope()
		c := f.envelope()
		f.transaction(ctx, func(ctx context.Context) {
			equal(outboxstore.Enqueued, must(f.out.Append(ctx, a))[0].Outcome)
			equal(outboxstore.AlreadyEnqueued, must(f.out.Append(ctx, a))[0].Outcome)
			equal(outboxstore.AlreadyEnqueued, must(f.out.Append(ctx, a, b, c))[0].Outcome)
		})

		leases := claim(ctx, f.out, 3)
		equal(3, must(queuetest.Of(f.out).Renew(ctx, leases, time.Hour)))
		equal(1, must(f.out.Release(ctx, []outboxstore.Release{{Lease: leases[0]}})))
		equal(2, must(f.out.Complete(ctx, leases[1:], true)))
		equal(1, must(f.out.Complete(ctx, claim(ctx, f.out, 1), false)))
	}},
	{"outbox: forward an ordering key", func(ctx context.Context, f *fixture) {
		e := f.envelope()
		e.OrderingKey = f.id()
		must(f.out.AppendOwn(ctx, e))
		equal(1, must(f.out.Complete(ctx, claim(ctx, f.out, 1), true)))
	}},
	{"outbox: claim one topic", func(ctx context.Context, f *fixture) {
		forwardFiltered(ctx, f, storage.OnlyTopics(idle.topic))
	}},
	{"outbox: retry", func(ctx context.Context, f *fixture) {
		e := f.envelope()
		seq := must(f.out.AppendOwn(ctx, e))[0].Seq
		equal(1, must(queuetest.Of(f.out).Reject(ctx, []storage.Rejection{{Lease: claim(ctx, f.out, 1)[0], Error: "failed", Delay: time.Hour, Allowed: 5}})))
		equal(1, len(must(f.out.Attempts(ctx, e.Topic, e.Message.UUID))))
		equal(1, must(f.out.RetryNow(ctx, seq)).Changed)
		equal(1, must(f.out.Complete(ctx, claim(ctx, f.out, 1), true)))
		equal(1, must(f.out.Erase(ctx, inbox.Erasure{MessageID: e.Message.UUID})).Messages)
	}},
	{"outbox: republish", func(ctx context.Context, f *fixture) {
		seq := must(f.out.AppendOwn(ctx, f.envelope()))[0].Seq
		equal(1, must(f.out.Complete(ctx, claim(ctx, f.out, 1), true)))
		equal(1, must(f.out.Republish(ctx, seq)).Changed)
		equal(1, must(f.out.Complete(ctx, claim(ctx, f.out, 1), true)))
	}},
	{"outbox: edit, requeue and discard", func(ctx context.Context, f *fixture) {
		bury := func() int64 {
			lease := claim(ctx, f.out, 1)[0]
			equal(1, must(queuetest.Of(f.out).Reject(ctx, []storage.Rejection{{Lease: lease, Error: "failed", Allowed: 1}})))
			equal(outboxstore.Dead, must(f.out.Read(ctx, lease.Seq)).State)
			return lease.Seq
		}

		must(f.out.AppendOwn(ctx, f.envelope()))
		equal(1, must(f.out.Requeue(ctx, bury())).Changed)
		equal(1, must(f.out.Edit(ctx, bury(), inbox.Edit{Payload: []byte("[]"), By: "test"})).Changed)
		equal(1, must(f.out.Discard(ctx, bury())).Changed)
	}},
	{"outbox: reschedule, cancel, find and erase", func(ctx context.Context, f *fixture) {
		e := f.envelope()
		must(f.out.AppendOwn(ctx, e))

		f.transaction(ctx, func(ctx context.Context) {
			equal(true, must(f.out.Reschedule(ctx, e.Topic, e.Message.UUID, time.Now().Add(time.Hour))).InTime)
			equal(true, must(f.out.Cancel(ctx, e.Topic, e.Message.UUID)).InTime)
			equal(inbox.StateCanceled, must(f.out.Cancel(ctx, e.Topic, e.Message.UUID)).State)
		})

		equal(1, len(must(f.out.Find(ctx, inbox.Lookup{MessageID: e.Message.UUID}))))
		equal(1, len(must(f.out.Find(ctx, inbox.Lookup{IdempotencyKey: e.IdempotencyKey}))))
		e = f.envelope()
		must(f.out.AppendOwn(ctx, e))
		equal(1, must(f.out.Erase(ctx, inbox.Erasure{MessageID: e.Message.UUID, DryRun: true})).Messages)
		equal(1, must(f.out.Erase(ctx, inbox.Erasure{MessageID: e.Message.UUID})).Canceled)
	}},
	{"outbox: read payloads", func(ctx context.Context, f *fixture) { f.statement(ctx, "outbox_erase.sql read_payloads", "[1, 2]") }},
	{"outbox: erase a tenant", func(ctx context.Context, f *fixture) {
		e := f.envelope()
		e.Tenant = f.id()
		must(f.out.AppendOwn(ctx, e))
		equal(1, must(f.out.Erase(ctx, inbox.Erasure{Tenant: e.Tenant})).Canceled)
	}},
	{"outbox: pause", func(ctx context.Context, f *fixture) {
		equal(true, must(f.out.Pause(ctx, inbox.Pause{Name: subject.topic})))
		equal(1, len(must(f.out.Pauses(ctx))))
		equal(true, must(f.out.Resume(ctx, subject.topic)))
	}},
}

// forwardFiltered forwards two messages of the idle topic, one of which has an ordering key.
func forwardFiltered(ctx context.Context, f *fixture, filter storage.TopicFilter) {
	a := f.envelope()
	b := f.envelope()
	a.Topic = idle.topic
	b.Topic = idle.topic
	b.OrderingKey = f.id()
	out := outboxstore.New(f.work) // a store waits between two searches for ordering keys
	must(out.AppendOwn(ctx, a, b))
	equal(2, must(out.Complete(ctx, claimWith(ctx, out, storage.ClaimOptions{Filter: filter}, 2), false)))
}
