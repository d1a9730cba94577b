package storetest

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

const never = time.Hour // a retry delay that does not elapse during a test

// postpone records a failed delivery and schedules its retry. For a message that the durable inbox
// delivered, ctx must be the message's context.
func (b *storedBench) postpone(
	t *testing.T,
	ctx context.Context,
	p delivery.Postponed,
	pause time.Duration,
) (attempts int) {
	t.Helper()
	attempts, wait, err := inboxtest.Protocol(b).Postpone(ctx, p, retryAfter(pause))
	require.NoError(t, err)
	require.Equal(t, pause, wait)
	return attempts
}

// failedDelivery returns a broker delivery whose handler has failed.
func failedDelivery(id string) delivery.Postponed {
	return delivery.Postponed{
		Key:     plainKey(id),
		UUID:    id,
		Topic:   "orders",
		Payload: []byte("payload of " + id),
		Error:   "away",
	}
}

// redelivered returns the Postponed value for a message that the durable inbox delivered and whose
// handler failed.
func redelivered(t *testing.T, msg *message.Message) delivery.Postponed {
	t.Helper()
	return delivery.Postponed{
		Key:      deliveredKey(t, msg),
		UUID:     msg.UUID,
		Topic:    "orders",
		Payload:  msg.Payload,
		Metadata: msg.Metadata,
		Error:    "away",
	}
}

// A retry has the same ID, payload, metadata and key as the original delivery, and is processed
// once.
func failedMessageComesAgainAsItWasDelivered(t *testing.T, b *storedBench) {
	p := failedDelivery("order 7")
	p.UUID = "\xff"
	p.Payload = []byte{0, 0xff}
	p.Key.Tenant = "t"
	p.Key.IdempotencyKey = "k"
	p.Metadata = map[string]string{"k": "v", "\xfe": "key", "binary": "\x00\xff", "": "empty"}

	tombstone := failedDelivery("tombstone")
	tombstone.Payload = nil
	tombstone.Metadata = map[string]string{"Gr\xf6\xdfe": "cp1252", "Gr?e": "clean", "Gr??e": "clean as well"}

	twin := failedDelivery("order 7 anew") // a different message with the same idempotency key
	twin.Key.Tenant = "t"
	twin.Key.IdempotencyKey = "k"

	assert.Equal(t, 1, b.postpone(t, t.Context(), p, never))
	assert.Equal(t, 2, b.postpone(t, t.Context(), p, moment), "the second delay replaces the first")
	b.postpone(t, t.Context(), twin, 2*moment)

	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	msg := awaitDelivery(t, messages)
	assert.Equal(t, p.UUID, msg.UUID)
	assert.Equal(t, p.Payload, []byte(msg.Payload))
	assert.Equal(t, p.Metadata, map[string]string(msg.Metadata))
	assert.Equal(t, p.Key, deliveredKey(t, msg))

	b.handleAndAck(t, msg)

	msg = awaitDelivery(t, messages)
	assert.Equal(t, twin.Key, deliveredKey(t, msg))

	b.requireHandled(t, inbox.Duplicate, b.StoredStore, deliveredKey(t, msg))
	msg.Ack()

	b.postpone(t, t.Context(), tombstone, moment)
	msg = awaitDelivery(t, messages)
	assert.Nil(t, []byte(msg.Payload))
	assert.Equal(t, tombstone.Metadata, map[string]string(msg.Metadata))

	b.handleAndAck(t, msg)
	b.requireStored(t, inboxstore.Stored{})
	b.requireEffects(t, "order 7", "tombstone")
}

// A4, A5: a copy in the retry queue does not block another delivery of the same message. If that
// delivery succeeds, the copy is skipped as a duplicate.
func deliveryBesideAWaitingCopyIsHandled(t *testing.T, b *storedBench) {
	b.postpone(t, t.Context(), failedDelivery("a"), moment)

	b.requireHandled(t, inbox.Fresh, b.second, plainKey("a"))

	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	msg := awaitDelivery(t, messages)
	b.requireHandled(t, inbox.Duplicate, b.StoredStore, deliveredKey(t, msg))

	msg.Ack()
	b.requireStored(t, inboxstore.Stored{})
	b.requireEffects(t, "a")
}

// An accepted message keeps its sequence number and its message ID when it fails.
func failedAcceptedMessageStaysAccepted(t *testing.T, b *storedBench) {
	first := b.accept(t, inboxEnvelope("a"))[0]

	messages, _ := subscribe(t, b.StoredStore, fastPolling())

	for n := 1; n < 4; n++ {
		msg := awaitDelivery(t, messages)
		require.Equal(t, "a", msg.UUID)
		require.Equal(t, n, b.postpone(t, msg.Context(), redelivered(t, msg), moment))
		msg.Ack()
	}

	msg := awaitDelivery(t, messages)
	b.postpone(t, msg.Context(), redelivered(t, msg), never)
	msg.Ack()
	b.requireStored(t, inboxstore.Stored{Waiting: 1})

	changed := inboxEnvelope("a")
	changed.Message.Payload = []byte("changed")
	results, err := b.AcceptOwn(t.Context(), changed)
	require.ErrorIs(t, err, outboxstore.ErrConflict)

	again := results[0]
	assert.Equal(t, inboxstore.AlreadyAccepted, again.Outcome)
	assert.Equal(t, first.Seq, again.Seq)
	assert.True(t, again.Conflict)
	b.requireStored(t, inboxstore.Stored{Waiting: 1})
}

// A failed message blocks later messages with the same ordering key. Other keys are not blocked.
func laterMessagesOfItsKeyWaitBehindAFailedOne(t *testing.T, b *storedBench) {
	var all []inboxstore.Envelope
	for _, id := range []string{"x0", "x1", "y0", "x2"} {
		e := inboxEnvelope(id)
		e.OrderingKey = id[:1]
		all = append(all, e)
	}
	b.accept(t, all...)

	cfg := fastPolling()
	cfg.Workers = 2
	messages, _ := subscribe(t, b.StoredStore, cfg)

	var order []string
	failures := 0
	deadline := time.Now().Add(patience)
	for len(order) < len(all) {
		msg := awaitDelivery(t, messages)

		// x0 keeps failing until y0 has run, because y0 can start later than two backoffs.
		if msg.UUID == "x0" && (failures < 2 || (len(order) == 0 && time.Now().Before(deadline))) {
			failures++
			require.Equal(t, failures, b.postpone(t, msg.Context(), redelivered(t, msg), 2*moment))
			msg.Ack()
			continue
		}

		b.handleAndAck(t, msg)
		order = append(order, msg.UUID)
	}

	assert.Equal(t, []string{"y0", "x0", "x1", "x2"}, order)
	b.requireStored(t, inboxstore.Stored{})
}

// Ordering also holds for broker deliveries. While a message is retrying, later messages with the
// same ordering key are queued behind it.
func deliveriesArePutBehindAFailedOneOfTheirKey(t *testing.T, b *storedBench) {
	// queueBehind reports whether the message was queued behind another one. The ID's letter is its ordering key.
	queueBehind := func(id string) bool {
		p := failedWithKey(id, id[:1])
		kept, _, err := inboxtest.Protocol(b).Behind(t.Context(), p)
		require.NoError(t, err)
		return kept
	}

	require.False(t, queueBehind("x0"), "nothing waits")

	first := failedWithKey("x0", "x")
	b.postpone(t, t.Context(), first, 4*moment)

	require.True(t, queueBehind("x1"))
	require.True(t, queueBehind("x2"))
	require.True(t, queueBehind("x1"), "it came again")
	require.False(t, queueBehind("x0"), "it came again, and is the first")
	require.False(t, queueBehind("y0"))

	cfg := fastPolling()
	cfg.Workers = 4

	messages, _ := subscribe(t, b.StoredStore, cfg)
	for _, want := range []string{"x0", "x1", "x2"} {
		msg := awaitDelivery(t, messages)
		require.Equal(t, want, msg.UUID)
		require.True(t, queueBehind("x3"), "while one of them is handled")
		b.handleAndAck(t, msg)
	}

	b.handleAndAck(t, awaitDelivery(t, messages))
	testutil.Eventually(t, "the ordering key to be unblocked", func() bool { return !queueBehind("x4") }, patiently)
	b.requireEffects(t, "x0", "x1", "x2", "x3")
}

// If a retrying message is redelivered and processed, its ordering key is unblocked immediately,
// even though its copy in the retry queue is not yet due.
func handledMessageLetsItsKeyGoOn(t *testing.T, b *storedBench) {
	// The ID's letter is its ordering key.
	ordered := func(id string) delivery.Postponed { return failedWithKey(id, id[:1]) }

	b.postpone(t, t.Context(), ordered("x0"), never)

	kept, waits, err := inboxtest.Protocol(b).Behind(t.Context(), ordered("x0"))
	require.NoError(t, err)
	require.False(t, kept)
	require.True(t, waits)

	kept, _, err = inboxtest.Protocol(b).Behind(t.Context(), ordered("x1"))
	require.NoError(t, err)
	require.True(t, kept)

	b.requireHandled(t, inbox.Fresh, b.second, plainKey("x0"))

	require.NoError(t, inboxtest.Protocol(b).Retire(t.Context(), plainKey("x0")))

	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	b.handleAndAck(t, awaitDelivery(t, messages)) // x1

	b.postpone(t, t.Context(), ordered("y0"), never)
	_, err = b.handle(b.second, plainKey("y0"), nil) // as if the process crashed before calling Retire
	require.NoError(t, err)

	kept, _, err = inboxtest.Protocol(b).Behind(t.Context(), ordered("y1"))
	require.NoError(t, err)

	require.False(t, kept)
	b.requireStored(t, inboxstore.Stored{})
	b.requireEffects(t, "x0", "x1", "y0")
}

// With a zero delay, Postpone counts the failure but does not store the message. If another process
// has taken over the delivery's lease, Postpone returns ErrInFlight.
func countedAndNotKept(t *testing.T, b *storedBench) {
	for n := 1; n < 3; n++ {
		require.Equal(t, n, b.postpone(t, t.Context(), failedDelivery("a"), 0))
	}

	b.requireStored(t, inboxstore.Stored{})
	_, _, err := inboxtest.Protocol(b).Postpone(t.Context(), delivery.Postponed{Key: inbox.Key{Consumer: consumer}}, nil)
	require.ErrorIs(t, err, inbox.ErrNoMessageID)

	b.accept(t, inboxEnvelope("held"))

	stale, _, unsubscribe := receiveExpiring(t, b.StoredStore, minLease)
	others, _ := subscribe(t, b.second, fastPolling())
	msg := awaitDelivery(t, others)

	_, _, err = inboxtest.Protocol(b).Postpone(context.WithoutCancel(stale.Context()), redelivered(t, stale), retryAfter(never))
	require.ErrorIs(t, err, inbox.ErrInFlight)

	b.requireHandled(t, inbox.Fresh, b.second, deliveredKey(t, msg))

	msg.Ack()
	stale.Nack()
	unsubscribe()
	b.requireEffects(t, "held")
}

// An interrupted retry is redelivered. Its attempt count and last error do not change.
func interruptedTryCountsForNothing(t *testing.T, b *storedBench) {
	b.postpone(t, t.Context(), failedDelivery("a"), moment)

	messages, unsubscribe := subscribe(t, b.StoredStore, fastPolling())
	for range 3 {
		awaitDelivery(t, messages).Nack()
	}

	msg := awaitDelivery(t, messages)
	rows := b.waiting(t, inboxstore.DeadFilter{})
	require.Len(t, rows, 1)
	assert.Equal(t, "away", rows[0].LastError)
	assert.Equal(t, 1, rows[0].Attempts)

	changed, err := b.StoredStore.(retryQueueOperator).GiveUp(t.Context(), rows[0].Seq)
	require.NoError(t, err)
	require.Zero(t, changed.Changed, "the retry is running")

	b.handleAndAck(t, msg)
	unsubscribe()
}
