package storetest

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// One TryBeginBatch call may contain a message twice, under an expired lease and under the current
// one. Only the delivery with the current lease is handled.
func oldAndNewLeaseInABatch(t *testing.T, b *storedBench) {
	b.accept(t, inboxEnvelope("a"))
	old, _, closeOld := receiveExpiring(t, b.StoredStore, minLease)

	cfg := fastPolling()
	cfg.Workers = 2
	messages, _ := subscribe(t, b.StoredStore, cfg)
	msg := awaitDelivery(t, messages) // arrives after the first lease has expired

	begin := func(end error, others ...inbox.Key) {
		require.ErrorIs(t, b.work.Do(t.Context(), func(ctx context.Context) error {
			outcomes, err := inboxtest.Protocol(b).TryBeginBatch(ctx,
				append([]inbox.Key{deliveredKey(t, old), deliveredKey(t, msg), deliveredKey(t, old)}, others...))
			require.NoError(t, err)
			assert.NotEqual(t, inbox.Fresh, outcomes[0])
			assert.Equal(t, inbox.Fresh, outcomes[1])
			assert.NotEqual(t, inbox.Fresh, outcomes[2])
			return end
		}), end)
	}

	begin(errUndo)

	// A batch of several rows uses another statement.
	old.Ack()
	closeOld() // or it would compete for the next message

	b.accept(t, inboxEnvelope("b"))
	other := awaitDelivery(t, messages)
	begin(nil, deliveredKey(t, other))
	other.Ack()

	msg.Ack()
	b.requireStored(t, inboxstore.Stored{})
}

// A holder whose lease was taken over cannot commit or make the message dead. It gets InFlight before
// the new holder has committed, and Duplicate afterward.
func staleHolderCannotCommit(t *testing.T, b *storedBench) {
	b.accept(t, inboxEnvelope("a"))
	old, _, _ := receiveExpiring(t, b.StoredStore, minLease)

	second, _ := subscribe(t, b.second, fastPolling())
	msg := awaitDelivery(t, second) // arrives after the first lease has expired

	b.requireHandled(t, inbox.InFlight, b.StoredStore, deliveredKey(t, old))

	dead := inbox.Dead{Consumer: consumer, MessageID: "a", Error: "stale"}
	require.ErrorIs(t, inboxtest.Protocol(b).Bury(context.WithoutCancel(old.Context()), dead), inbox.ErrInFlight)
	old.Nack()

	b.requireHandled(t, inbox.Fresh, b.second, deliveredKey(t, msg))

	msg.Ack()

	b.requireHandled(t, inbox.Duplicate, b.StoredStore, deliveredKey(t, old))
	b.requireStored(t, inboxstore.Stored{})
	b.requireEffects(t, "a")
}

// Another process finishes an accepted message while its leased handler runs. The handler's output
// must be discarded, because that process has already enqueued it.
func staleLeasedHandlerSendsNothing(t *testing.T, b *storedBench) {
	b.accept(t, inboxEnvelope("a"))
	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	msg := awaitDelivery(t, messages)
	defer msg.Nack()

	outbox := outboxstore.New(b.work)
	cfg := middleware.LeasedConfig{Outbox: outbox}
	cfg.Inbox.Consumer = func(*message.Message) string { return consumer }

	leased := middleware.Leased(b.work, b.StoredStore.(middleware.LeaseStore), cfg)
	handler := leased(func(msg *message.Message) ([]*message.Message, error) {
		// These statements simulate the other process.
		b.do(t, b.work.Dialect().Rewrite(`UPDATE inbox_messages SET state = 'p'`))
		b.do(t, b.work.Dialect().Rewrite(`UPDATE inbox_stored
			SET state = 'processed', finished_at = due_at, lease_token = NULL, lease_owner = NULL, lease_until = NULL`))

		return nil, outbox.Publisher().Publish("events", message.NewMessageWithContext(msg.Context(), "out", nil))
	})

	_, err := handler(msg)
	assert.ErrorIs(t, err, inbox.ErrLeaseLost)

	stats, err := outbox.Stats(t.Context())
	require.NoError(t, err)
	require.Zero(t, stats.Pending, "double=1")
}
