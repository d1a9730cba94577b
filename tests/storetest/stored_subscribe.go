package storetest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// handleAndAck handles a message and acks it.
func (b *storedBench) handleAndAck(t *testing.T, msg *message.Message) {
	t.Helper()
	b.requireHandled(t, inbox.Fresh, b.StoredStore, deliveredKey(t, msg))
	msg.Ack()
}

func acceptedMessageIsHandledOnce(t *testing.T, b *storedBench) {
	e := inboxEnvelope("a")
	e.Topic = "orders_placed"
	e.Tenant = "t"
	e.IdempotencyKey = "k"
	e.Message.Metadata = message.Metadata{"k": "v"}
	b.accept(t, e)

	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	msg := awaitDelivery(t, messages)
	assert.Equal(t, e.Message.Payload, msg.Payload)
	assert.Equal(t, e.Message.Metadata, msg.Metadata)

	key := deliveredKey(t, msg)
	assert.Equal(t, "t", key.Tenant)
	assert.Equal(t, "k", key.IdempotencyKey)
	assert.NotContains(t, fmt.Sprintf("%v %+v %#v", key.Claim, key.Claim, msg.Context()), "receipt=",
		"the lease token is not printed")

	if seer, ok := b.StoredStore.(middleware.Seer); ok {
		seen, err := inboxtest.Protocol(seer).Seen(t.Context(), key)
		require.NoError(t, err)
		assert.False(t, seen, "a claimed message is not a duplicate of itself")
	}

	b.handleAndAck(t, msg)
	b.requireStored(t, inboxstore.Stored{})
	assert.Equal(t, alreadyAccepted, b.accept(t, e)[0].Outcome)
	b.requireEffects(t, "a")
}

// If the handler runs without the inbox middleware, its ack marks the message as processed.
func ackWithoutAnInboxCompletes(t *testing.T, b *storedBench) {
	b.accept(t, inboxEnvelopes(3)...)
	messages, _ := subscribe(t, b.StoredStore, fastPolling())

	for range 3 {
		awaitDelivery(t, messages).Ack()
	}

	b.requireStored(t, inboxstore.Stored{})

	b.requireHandled(t, inbox.Duplicate, b.second, plainKey("m-001")) // it counts as handled
}

// A nack only delays the message. It never makes the message dead.
func nackComesAgainAndNeverDies(t *testing.T, b *storedBench) {
	b.accept(t, inboxEnvelope("a"))
	messages, _ := subscribe(t, b.StoredStore, fastPolling())

	for range 20 {
		awaitDelivery(t, messages).Nack()
	}

	b.handleAndAck(t, awaitDelivery(t, messages))
	b.requireStored(t, inboxstore.Stored{})
	b.requireEffects(t, "a")
}

// The subscriber renews the lease of a claimed message that has not reached a handler yet. It also
// renews the lease of a message whose handler has rolled back its transaction.
//
// A machine that stalls for longer than the lease legitimately loses it. In that case the test is
// repeated with a longer lease.
func rowsThatWaitAreRenewed(t *testing.T, b *storedBench) {
	lease := 200 * time.Millisecond
	for !leasesAreRenewed(t, b, lease) {
		lease *= 4
		require.Less(t, lease, 20*time.Second, "a lease was not renewed")
	}
}

// leasesAreRenewed reports whether a subscriber retains a running and a waiting message for several lease
// durations, while a rival subscriber polls. It leaves the inbox empty.
func leasesAreRenewed(t *testing.T, b *storedBench, lease time.Duration) (held bool) {
	b.accept(t, inboxEnvelope("first "+lease.String()), inboxEnvelope("second "+lease.String()))

	cfg := fastPolling()
	cfg.Lease = lease
	cfg.Poll = lease / 10 // on SQLite, constant claims would keep the write lock from the renewals
	messages, unsubscribe := subscribe(t, b.StoredStore, cfg)
	first := awaitDelivery(t, messages) // the second message waits for the only worker

	_, err := b.handle(b.StoredStore, deliveredKey(t, first), func(context.Context) error { return errUndo })
	if err != nil {
		require.ErrorIs(t, err, errUndo)
	}

	rival := fastPolling()
	rival.Poll = cfg.Poll

	others, stop := subscribe(t, b.second, rival)
	select {
	case other := <-others:
		other.Nack()
	case <-time.After(4 * lease):
		held = true
	}

	stop()

	left := 2
	if held {
		outcome, err := b.handle(b.StoredStore, deliveredKey(t, first), nil)
		require.NoError(t, err)

		held = outcome == inbox.Fresh
		if held {
			first.Ack()
			left--
		}
	}

	if !held {
		first.Nack()
	}

	unsubscribe()

	// Process the remaining messages under a long lease.
	messages, unsubscribe = subscribe(t, b.StoredStore, fastPolling())
	for range left {
		b.handleAndAck(t, awaitDelivery(t, messages))
	}

	unsubscribe()
	b.requireStored(t, inboxstore.Stored{})
	return held
}

// Messages with the same ordering key are delivered one at a time, in the order in which they were
// accepted, even if some deliveries fail.
func orderingKeysComeInOrder(t *testing.T, b *storedBench) {
	const perKey = 10
	var all []inboxstore.Envelope
	for n := range perKey {
		for _, key := range []string{"x", "y"} {
			e := inboxEnvelope(fmt.Sprint(key, n))
			e.OrderingKey = key
			all = append(all, e)
		}
	}
	b.accept(t, all...)

	cfg := fastPolling()
	cfg.Workers = 4
	streams := make([]<-chan *message.Message, 2)
	streams[0], _ = subscribe(t, b.StoredStore, cfg)
	streams[1], _ = subscribe(t, b.second, cfg)

	next := map[byte]int{}
	for tries := 0; next['x']+next['y'] < 2*perKey; tries++ {
		var msg *message.Message
		store := b.StoredStore
		select {
		case msg = <-streams[0]:
		case msg = <-streams[1]:
			store = b.second
		case <-time.After(patience):
			require.FailNow(t, "no delivery", "waited %s for either subscriber; handled by key: %v", patience, next)
		}

		require.Equal(t, fmt.Sprint(next[msg.UUID[0]]), msg.UUID[1:], "of key %c", msg.UUID[0])
		if tries%5 == 2 {
			msg.Nack()
			continue
		}

		b.requireHandled(t, inbox.Fresh, store, deliveredKey(t, msg))

		next[msg.UUID[0]]++
		msg.Ack()
	}

	b.requireStored(t, inboxstore.Stored{})
}

func oldestDueFirst(t *testing.T, b *storedBench) {
	now := time.Now()
	var all []inboxstore.Envelope
	for _, age := range []int{2, 5, 1, 4, 3} {
		e := inboxEnvelope(fmt.Sprint(age))
		e.DueAt = now.Add(-time.Duration(age) * time.Hour)
		all = append(all, e)
	}
	b.accept(t, all...)

	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	for _, want := range []string{"5", "4", "3", "2", "1"} {
		msg := awaitDelivery(t, messages)
		require.Equal(t, want, msg.UUID)
		msg.Ack()
	}
}

// A commit wakes the subscriber in the same process immediately, regardless of the poll interval.
func commitWakesTheSubscriber(t *testing.T, b *storedBench) {
	cfg := fastPolling()
	cfg.Poll = time.Hour
	messages, _ := subscribe(t, b.StoredStore, cfg)

	for i := range 3 {
		b.accept(t, inboxEnvelope(fmt.Sprint(i)))
		awaitDelivery(t, messages).Ack()
	}
}

// Close stops new deliveries, waits for running handlers, and immediately releases the other
// claimed messages.
func closeWaitsForHandlersAndGivesBack(t *testing.T, b *storedBench) {
	b.accept(t, inboxEnvelopes(5)...)
	cfg := fastPolling()
	cfg.CloseTimeout = patience
	messages, unsubscribe := subscribe(t, b.StoredStore, cfg)
	msg := awaitDelivery(t, messages)

	closed := inBackground(func() error {
		unsubscribe()
		return nil
	})
	testutil.EventuallyNoError(t, "a claim or the release of the waiting messages", func() error {
		stored, err := b.Stored(context.Background(), consumer)
		require.NoError(t, err)

		if stored != (inboxstore.Stored{Accepted: 4, Leased: 1}) && stored.Leased <= 1 {
			return fmt.Errorf("the inbox has %+v", stored)
		}
		return nil
	}, patiently)

	require.NoError(t, msg.Context().Err(), "its handler may go on")

	b.handleAndAck(t, msg)
	require.NoError(t, testutil.Receive(t, "Close to return", closed, patiently))

	_, more := <-messages
	require.False(t, more, "the channel is closed without another delivery")
	b.requireStored(t, inboxstore.Stored{Accepted: 4})
	b.requireEffects(t, "m-000")
}

func consumersHaveQueuesOfTheirOwn(t *testing.T, b *storedBench) {
	other := inboxEnvelope("other")
	other.Consumer = "audit"
	b.accept(t, other, inboxEnvelope("mine"))

	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	require.Equal(t, "mine", awaitDelivery(t, messages).UUID)

	select {
	case msg := <-messages:
		require.Fail(t, "another consumer's message", "%s", msg.UUID)
	case <-time.After(moment):
	}

	stored, err := b.Stored(t.Context(), "audit")
	require.NoError(t, err)
	require.Equal(t, inboxstore.Stored{Accepted: 1}, stored)
}

func delayedMessageComesWhenItIsDue(t *testing.T, b *storedBench) {
	soon := inboxEnvelope("soon")
	soon.DueAt = time.Now().Add(300 * time.Millisecond)
	late := inboxEnvelope("late")
	late.DueAt = time.Now().Add(time.Hour)
	now := inboxEnvelope("now")
	now.OccurredAt = time.Now() // sets the due time, however long the insert takes
	b.accept(t, late, soon, now)

	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	msg := awaitDelivery(t, messages)
	require.Equal(t, "now", msg.UUID)
	msg.Ack()

	msg = awaitDelivery(t, messages)
	require.Equal(t, "soon", msg.UUID)
	assert.False(t, time.Now().Before(soon.DueAt))

	msg.Ack()
	b.requireStored(t, inboxstore.Stored{Accepted: 1})
}

func claimStopsAtAGapInAKey(t *testing.T, b *storedBench) {
	queue := queuetest.Inbox(b.work, consumer)
	b.requireClaimStopsAtAGap(t, queue, "inbox_stored", func(e outboxstore.Envelope) {
		b.accept(t, inboxstore.Envelope{Consumer: consumer, Envelope: e})
	})
}

// A message appears ahead of a running retry with its ordering key, as after an Accept that commits
// late. SQLite has no concurrent commits, so the test changes the due time instead.
func runningRetryBlocksItsKey(t *testing.T, b *storedBench) {
	for _, key := range []string{"blocked", "free"} {
		e := inboxEnvelope(key)
		e.OrderingKey = key
		e.OccurredAt = time.Now().Add(-time.Hour)
		e.DueAt = time.Now().Add(never)
		b.accept(t, e)
	}

	retry := failedDelivery("retry")
	retry.OrderingKey = "blocked"
	b.postpone(t, t.Context(), retry, time.Millisecond)

	cfg := fastPolling()
	cfg.Workers = 3
	messages, _ := subscribe(t, b.StoredStore, cfg)
	running := awaitDelivery(t, messages)

	b.do(t, b.work.Dialect().Rewrite(`UPDATE inbox_stored SET due_at = occurred_at WHERE state = 'accepted'`))

	free := awaitDelivery(t, messages)
	require.Equal(t, "free", free.UUID)

	b.handleAndAck(t, free)

	stored, err := b.Stored(t.Context(), consumer)
	require.NoError(t, err)
	require.EqualValues(t, 1, stored.Accepted, "the blocked message must not be claimed")

	b.handleAndAck(t, running)
	b.handleAndAck(t, awaitDelivery(t, messages))
	b.requireStored(t, inboxstore.Stored{})
}
