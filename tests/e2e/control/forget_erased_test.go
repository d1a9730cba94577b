//go:build extended

package control_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func (f inboxFixture) requireOutcome(want inbox.Outcome, keys ...inbox.Key) {
	f.t.Helper()
	for _, key := range keys {
		outcome, err := f.deliver(f.t.Context(), key, nil)
		require.NoError(f.t, err)
		require.Equal(f.t, want, outcome, key.MessageID)
	}
}

func (f inboxFixture) purge(keep inboxstore.Retention) {
	f.t.Helper()
	time.Sleep(2 * time.Millisecond) // SQLite's clock has millisecond resolution
	_, err := f.store.Purge(f.t.Context(), keep, 100)
	require.NoError(f.t, err)
}

func TestF9_ErasedMessagesThatWereNeverStoredStaySkipped(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		key := func(id, tenant, idempotencyKey string) inbox.Key {
			return inbox.Key{Consumer: f.consumer, MessageID: id, Tenant: tenant, IdempotencyKey: idempotencyKey}
		}
		f.bury("was-dead")
		f.postpone("was-retrying", "")

		erased := []inbox.Key{
			key("by-id", "", ""), f.key("was-dead"), f.key("was-retrying"),
			key("keyed", "globex", "order-1"), key(`keyless "é"`, "globex", ""),
		}

		others := []inbox.Key{key("no-tenant", "", ""), key("other-tenant", "Globex", "order-1")}
		f.requireOutcome(inbox.Fresh, append(others, erased...)...)

		for _, e := range []inbox.Erasure{
			{MessageID: "no-tenant", DryRun: true}, {Tenant: "Globex", DryRun: true},
			{MessageID: "other-tenant", Tenant: "globex"}, {Tenant: "Globex", Consumer: "another"},
			{MessageID: "by-id"}, {MessageID: "by-id"}, {Tenant: "globex"}, {Tenant: "globex"},
		} {
			result, err := f.store.Erase(t.Context(), e)
			require.NoError(t, err)
			require.Zero(t, result, "no data was stored")
		}

		for _, id := range []string{"was-dead", "was-retrying"} {
			_, err := f.store.Erase(t.Context(), inbox.Erasure{MessageID: id})
			require.NoError(t, err)
		}

		f.purge(inboxstore.Retention{Processed: time.Hour, Stored: time.Microsecond, Dead: time.Microsecond})

		f.forget(int64(len(others)))
		f.requireOutcome(inbox.Fresh, others...)
		f.requireOutcome(inbox.Duplicate, append(erased, key("same-key", "globex", "order-1"))...)

		for _, key := range erased {
			require.Len(t, f.find(key.MessageID), 1)
			require.True(t, f.finding(key.MessageID, inbox.StateHandled).Erased, key.MessageID)
		}

		again := f.accept("by-id", "", 0)
		require.Equal(t, inboxstore.AlreadyAccepted, again.Outcome)
		require.False(t, again.Conflict)

		f.purge(inboxstore.Retention{Processed: time.Microsecond})
		require.Zero(t, f.count("inbox_stored"), "stripped rows expire with the inbox rows")

		f.requireOutcome(inbox.Fresh, erased...)
		f.forget(int64(len(erased)))
	})
}

func TestF9_ConcurrentErasuresMarkEveryPageOnce(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		ctx := t.Context()

		const messages = 700 // more than a page
		var keys []inbox.Key
		for i, id := range pauseIDs(messages) {
			keys = append(keys, inbox.Key{Consumer: f.consumer, MessageID: id, Tenant: fmt.Sprint("tenant-", i%2), IdempotencyKey: id})
		}

		require.NoError(t, f.work.Do(ctx, func(ctx context.Context) (err error) {
			for from := 0; from < len(keys) && err == nil; from += inboxstore.MaxBatch {
				_, err = inboxtest.Protocol(s.inbox.(*inboxstore.Store)).TryBeginBatch(ctx, keys[from:min(len(keys), from+inboxstore.MaxBatch)])
			}
			return err
		}))

		done := make(chan error, 3)
		for range cap(done) {
			go func() {
				_, err := f.store.Erase(ctx, inbox.Erasure{Tenant: "tenant-0"})
				done <- err
			}()
		}

		for range cap(done) {
			require.NoError(t, <-done)
		}

		require.Equal(t, []int{messages / 2, messages / 2}, []int{f.count("inbox_stored"), f.count("inbox_stored WHERE stripped AND erased_at IS NOT NULL")})
		f.forget(messages / 2)
	})
}

func TestF9_MessageThatErasedItselfStaysSkipped(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		for _, mode := range []router.Mode{router.Transactional, router.Leased} {
			f.consumer = fmt.Sprint("billing-", int(mode))
			broker := newPauseBroker(1)
			r := startPauseRouterWith(t, router.Config{Inbox: s.inbox}, func(r *router.Router) {
				r.AddConsumerHandler(f.consumer, "orders", router.Configure(broker, router.SubscriberConfig{Mode: mode}), func(msg *message.Message) error {
					_, err := f.store.Erase(msg.Context(), inbox.Erasure{MessageID: msg.UUID})
					return err
				})
			})

			broker.Send(f.consumer)
			testutil.EventuallyEqual(t, "the ack", 1, broker.Acks)
			r.stop()
			f.pauseEarlier()

			f.forget(0)
			require.True(t, f.finding(f.consumer, inbox.StateHandled).Erased)
		}
	})
}

func TestF9_ProcessedCopyOfAnErasedOutboxMessageStaysSkipped(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		ctx := t.Context()
		out := s.outbox.(*outboxstore.Store)
		copied := inbox.Key{Consumer: f.consumer, MessageID: "0f8fad5b-d9cb-469f-a165-70867728950e"}

		shared := inbox.Key{Consumer: f.consumer, MessageID: "7c9e6679-7425-40de-944b-e07fc1f90ae7"}
		serial := inbox.Key{Consumer: f.consumer, MessageID: "42"} // may come from another producer
		outgoing := func(topic, id, tenant string) outboxstore.Envelope {
			return outboxstore.Envelope{Topic: topic, Tenant: tenant, Message: message.NewMessage(id, []byte("{}"))}
		}
		require.NoError(t, f.work.Do(ctx, func(ctx context.Context) error {
			_, err := out.Append(ctx, outgoing("orders", copied.MessageID, "acme"), outgoing("orders", serial.MessageID, "acme"),
				outgoing("orders", shared.MessageID, "acme"), outgoing("refunds", shared.MessageID, "globex"))
			return err
		}))

		f.requireOutcome(inbox.Fresh, copied, shared, serial)

		result := storeapi.Erase(ctx, s.inbox.(*inboxstore.Store), out, inbox.Erasure{Tenant: "acme"})
		require.NoError(t, result.Err())
		require.Zero(t, result.Inbox.EraseResult)

		f.forget(2)
		f.requireOutcome(inbox.Duplicate, copied)
	})
}
