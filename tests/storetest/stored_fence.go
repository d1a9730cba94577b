package storetest

import (
	"context"
	"sync"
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
)

// A broker delivery of an accepted message is a duplicate, whether that message is pending, running
// or processed. The accepted message is processed once.
func deliveryOfAnAcceptedMessageIsSkipped(t *testing.T, b *storedBench) {
	b.accept(t, inboxEnvelope("a"))
	requireBrokerDeliveryIsSkipped := func() {
		t.Helper()
		b.requireHandled(t, inbox.Duplicate, b.second, plainKey("a"))
	}

	// The message is pending.
	requireBrokerDeliveryIsSkipped()

	// The message is running.
	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	msg := awaitDelivery(t, messages)
	requireBrokerDeliveryIsSkipped()

	// The message is processed, but not yet acked.
	b.requireHandled(t, inbox.Fresh, b.StoredStore, deliveredKey(t, msg))
	requireBrokerDeliveryIsSkipped()

	msg.Ack()
	requireBrokerDeliveryIsSkipped()

	b.requireStored(t, inboxstore.Stored{})
	b.requireEffects(t, "a")
}

// An application may create two stores on one unit of work: one for the subscriber and one for the
// handler.
func twoStoresOnOneUnitOfWork(t *testing.T, b *storedBench) {
	b.accept(t, inboxEnvelope("a"))
	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	msg := awaitDelivery(t, messages)

	b.requireHandled(t, inbox.Fresh, b.second, deliveredKey(t, msg))

	msg.Ack()
	b.requireStored(t, inboxstore.Stored{})
	b.requireEffects(t, "a")
}

func deadMessageMayComeAgain(t *testing.T, b *storedBench) {
	b.accept(t, inboxEnvelope("a"))
	messages, unsubscribe := subscribe(t, b.StoredStore, fastPolling())
	b.bury(t, awaitDelivery(t, messages))
	unsubscribe()

	b.requireHandled(t, inbox.Fresh, b.second, plainKey("a")) // by a broker
	b.requireEffects(t, "a")
}

// bury makes a delivered message dead and acks it, as the middleware does.
func (b *storedBench) bury(t *testing.T, msg *message.Message) {
	t.Helper()
	require.NoError(t, inboxtest.Protocol(b).Bury(msg.Context(), inbox.Dead{
		Consumer:  consumer,
		MessageID: msg.UUID,
		Topic:     "orders",
		Payload:   msg.Payload,
		Metadata:  msg.Metadata,
		Error:     "no use",
	}))
	msg.Ack()
}

// B6, B1: a dead message keeps its envelope. A new message with the same ID can be accepted, and
// replaces the dead one.
func buriedMessageIsDeadAndItsIDFree(t *testing.T, b *storedBench) {
	first := inboxEnvelope("a")
	first.Tenant = "t"
	first.IdempotencyKey = "k"
	first.OrderingKey = "o"
	first.ContentType = "text/plain"
	first.Source = "shop"
	first.Topic = "webhook"
	b.accept(t, first)

	messages, unsubscribe := subscribe(t, b.StoredStore, fastPolling())
	b.bury(t, awaitDelivery(t, messages))
	b.requireStored(t, inboxstore.Stored{Dead: 1})

	rows, err := b.StoredStore.(DeadLetters).ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, rows, 1)

	dead := rows[0].Envelope
	dead.Message = first.Message
	require.Equal(t, first.Envelope, dead, "it is kept as it was accepted")

	fixed := inboxEnvelope("a")
	fixed.Message.Payload = []byte("fixed")
	fixed.Tenant = "t"
	fixed.IdempotencyKey = "k"

	result := b.accept(t, fixed)[0]
	require.Equal(t, newlyAccepted, result.Outcome)

	msg := awaitDelivery(t, messages)
	assert.Equal(t, "fixed", string(msg.Payload))

	b.requireHandled(t, inbox.Fresh, b.StoredStore, deliveredKey(t, msg))

	msg.Ack()
	unsubscribe()

	b.requireStored(t, inboxstore.Stored{})
	b.requireEffects(t, "a")
}

// B6, A4: a dead-letter middleware acks a message whose handler has failed. That ack must not mark
// the message as processed, so the handler runs if the message is resent.
func ackOfAFailedMessageIsNoSuccess(t *testing.T, b *storedBench) {
	b.accept(t, inboxEnvelope("a"))
	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	msg := awaitDelivery(t, messages)

	_, err := b.handle(b.StoredStore, deliveredKey(t, msg), func(context.Context) error { return errUndo })
	require.ErrorIs(t, err, errUndo)

	msg.Ack()
	b.requireStored(t, inboxstore.Stored{Dead: 1})

	b.requireHandled(t, inbox.Fresh, b.second, plainKey("a"))
	b.requireEffects(t, "a")
}

// B6, B7: an accepted message becomes dead, is then delivered by a broker, and becomes dead again.
// A replay uses the broker's version, without the envelope fields of the accepted version.
func deadMessageIsKeptAsItCameLast(t *testing.T, b *storedBench) {
	first := inboxEnvelope("a")
	first.ContentType = "text/old"
	first.Source = "old"
	first.OrderingKey = "old"
	first.OccurredAt = time.Now()
	b.accept(t, first)

	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	b.bury(t, awaitDelivery(t, messages))

	last := message.Metadata{"content-type": "text/new"}
	require.NoError(t, inboxtest.Protocol(b).Bury(t.Context(), inbox.Dead{
		Consumer:  consumer,
		MessageID: "a",
		Topic:     "orders",
		Payload:   first.Message.Payload,
		Metadata:  last,
		Error:     "no use",
	}))
	letters := b.StoredStore.(DeadLetters)

	rows, err := letters.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, rows, 1)
	require.Empty(t, rows[0].Envelope.OrderingKey)

	changed, err := letters.ReplayDead(t.Context(), rows[0].Seq)
	require.NoError(t, err)
	require.Equal(t, 1, changed.Changed)

	msg := awaitDelivery(t, messages)
	require.Equal(t, last, msg.Metadata)

	b.handleAndAck(t, msg)
}

// A9: the inbox row of an accepted message does not mark it as processed.
func acceptedMessageIsNoCommittedOne(t *testing.T, b *storedBench) {
	b.accept(t, inboxEnvelope("a"))

	abandoned, err := b.Abandon(t.Context(), plainKey("a"))
	require.NoError(t, err)
	require.True(t, abandoned)

	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	msg := awaitDelivery(t, messages)
	_, err = b.handle(b.StoredStore, deliveredKey(t, msg), nil)
	require.NoError(t, err)

	abandoned, err = b.Abandon(t.Context(), deliveredKey(t, msg))
	require.NoError(t, err)
	require.False(t, abandoned)

	msg.Ack()
}

// A18: Purge deletes the stored copies of processed messages. It never deletes pending or running
// messages.
func acceptedMessagesAreNeverPurged(t *testing.T, b *storedBench) {
	b.accept(t, inboxEnvelopes(3)...)
	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	handled := awaitDelivery(t, messages)
	_, err := b.handle(b.StoredStore, deliveredKey(t, handled), nil)
	require.NoError(t, err)

	handled.Ack()
	held := awaitDelivery(t, messages)
	defer held.Nack()

	requireOnePurged(t, b, inboxstore.Retention{Stored: time.Microsecond})
	n, err := b.Purge(t.Context(), inboxstore.Retention{Stored: time.Microsecond}, purgeLimit)
	require.NoError(t, err)
	assert.Zero(t, n)

	requireOnePurged(t, b, inboxstore.Retention{Processed: time.Microsecond})

	n, err = b.Purge(t.Context(), inboxstore.Retention{
		Processed: time.Microsecond,
		Stored:    time.Microsecond,
		Dead:      time.Microsecond,
	}, purgeLimit)
	require.NoError(t, err)
	assert.Zero(t, n)

	stored, err := b.Stored(t.Context(), consumer)
	require.NoError(t, err)
	assert.Equal(t, int64(2), stored.Accepted+stored.Leased)
}

// A18, B1: after the inbox row of a processed message is purged, the same ID is accepted as a new
// message, even if the old stored copy still exists.
func forgottenMessageIsAcceptedAnew(t *testing.T, b *storedBench) {
	e := inboxEnvelope("a")
	e.IdempotencyKey = "k"
	b.accept(t, e)

	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	b.handleAndAck(t, awaitDelivery(t, messages))
	requireOnePurged(t, b, inboxstore.Retention{Processed: time.Microsecond})
	require.Equal(t, newlyAccepted, b.accept(t, e)[0].Outcome)

	b.handleAndAck(t, awaitDelivery(t, messages))
	b.requireStored(t, inboxstore.Stored{})
}

// Accepting a duplicate of a running message returns AlreadyAccepted immediately. It must not wait
// for the handler, which may be slow.
func duplicateOfAMessageThatIsBeingHandledDoesNotWait(t *testing.T, b *storedBench) {
	e := inboxEnvelope("a")
	e.IdempotencyKey = "k"
	b.accept(t, e)

	again := inboxEnvelope("b")
	again.IdempotencyKey = "k"

	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	msg := awaitDelivery(t, messages)
	outcome, err := b.handle(b.StoredStore, deliveredKey(t, msg), func(context.Context) error {
		answer := inBackground(func() []inboxstore.Outcome {
			results, err := b.second.AcceptOwn(context.Background(), e, again)
			assert.NoError(t, err)
			_, outcomes := acceptedIDs(results)
			return outcomes
		})
		assert.Equal(t, []inboxstore.Outcome{alreadyAccepted, alreadyAccepted},
			testutil.Receive(t, "the second Accept", answer, patiently))
		return nil
	})
	require.NoError(t, err)
	require.Equal(t, inbox.Fresh, outcome)

	msg.Ack()
	b.requireEffects(t, "a")
}

// The handler's transaction locks the message's row when it checks the lease token (fencing). While
// that transaction is open, no other subscriber gets the message, even if the lease has expired.
func fenceHidesTheRow(t *testing.T, b *storedBench) {
	b.accept(t, inboxEnvelope("a"))

	handle := func(lease time.Duration) inbox.Outcome {
		msg, lease, unsubscribe := receiveExpiring(t, b.StoredStore, lease)
		defer unsubscribe()
		defer msg.Ack()

		outcome, err := b.handle(b.StoredStore, deliveredKey(t, msg), func(context.Context) error {
			if b.SingleWriter {
				return nil // no other subscriber can claim while this transaction is open
			}

			others, stop := subscribe(t, b.second, fastPolling())
			defer stop()

			select {
			case other := <-others:
				assert.Fail(t, "the message was delivered twice", "%s: double=1", other.UUID)
				other.Nack()
			case <-time.After(5 * lease):
			}

			return nil
		})
		require.NoError(t, err)

		return outcome
	}

	// On a slow machine, the lease may expire before the handler starts.
	for lease := minLease; handle(lease) != inbox.Fresh; {
		lease *= 4
	}

	b.requireStored(t, inboxstore.Stored{})
	b.requireEffects(t, "a")
}

// A message counts as running until its handler's transaction commits, although that transaction has locked its row.
func fencedMessageCountsAsRunning(t *testing.T, b *storedBench) {
	b.accept(t, inboxEnvelope("a"))
	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	msg := awaitDelivery(t, messages)
	defer msg.Ack()

	var whileRunning inboxstore.Stored
	outcome, err := b.handle(b.StoredStore, deliveredKey(t, msg), func(context.Context) (err error) {
		whileRunning, err = b.Stored(t.Context(), consumer)
		return err
	})

	require.NoError(t, err)
	require.Equal(t, inbox.Fresh, outcome)
	require.Equal(t, inboxstore.Stored{Leased: 1}, whileRunning)
	b.requireStored(t, inboxstore.Stored{})
}

// One TryBeginBatch call can mix broker deliveries and durable inbox deliveries. It returns one
// outcome for each.
func fenceInABatch(t *testing.T, b *storedBench) {
	b.accept(t, inboxEnvelopes(2)...)

	cfg := fastPolling()
	cfg.Workers = 2
	messages, _ := subscribe(t, b.StoredStore, cfg)
	first := awaitDelivery(t, messages)
	second := awaitDelivery(t, messages)

	keys := []inbox.Key{plainKey("broker"), deliveredKey(t, first), plainKey(second.UUID), deliveredKey(t, second)}
	want := []inbox.Outcome{inbox.Fresh, inbox.Fresh, inbox.Duplicate, inbox.Fresh}
	if store, ok := b.StoredStore.(LeasedStore); ok {
		// A duplicate would be acked, although the leased handler can still fail.
		running := plainKey("running")
		leased := &leasedBench{bench: b.bench, LeasedStore: store}
		leased.requireLease(t, running, time.Hour)
		keys = append(keys, running, running)
		want = append(want, inbox.InFlight, inbox.InFlight)
	}

	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		outcomes, err := inboxtest.Protocol(b).TryBeginBatch(ctx, keys)
		require.NoError(t, err)
		assert.Equal(t, want, outcomes)
		return nil
	}))

	first.Ack()
	second.Ack()
	b.requireStored(t, inboxstore.Stored{})
}

// When the handler fails, its writes are rolled back but the lease stays valid. A retry in a new
// transaction can still process the message.
func failedHandlerLeavesTheMessage(t *testing.T, b *storedBench) {
	b.accept(t, inboxEnvelope("a"))

	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	msg := awaitDelivery(t, messages)
	for range 2 {
		_, err := b.handle(b.StoredStore, deliveredKey(t, msg), func(ctx context.Context) error {
			assert.NoError(t, b.effectOn(ctx, b.work, "half done"))
			return errUndo
		})
		require.ErrorIs(t, err, errUndo)
	}

	b.requireStored(t, inboxstore.Stored{Leased: 1})

	b.requireHandled(t, inbox.Fresh, b.StoredStore, deliveredKey(t, msg))

	msg.Ack()
	b.requireStored(t, inboxstore.Stored{})
	b.requireEffects(t, "a")
}

// Each message has exactly one effect, even with several subscribers, failing handlers, and a
// broker that also delivers every message.
func manySubscribersHandleEachMessageOnce(t *testing.T, b *storedBench) {
	n := 100
	if b.SingleWriter {
		n = 30
	}

	all := inboxEnvelopes(n)
	b.accept(t, all[:n/2]...)

	var handlers sync.WaitGroup
	var closers []func()
	for i := range 4 {
		store := []StoredStore{b.StoredStore, b.second}[i%2]
		cfg := fastPolling()
		cfg.Workers = 2
		cfg.Batch = 10
		messages, unsubscribe := subscribe(t, store, cfg)
		closers = append(closers, unsubscribe)

		for range 2 {
			handlers.Go(func() {
				tries := 0
				for msg := range messages {
					tries++
					key, _ := delivery.KeyFrom(msg.Context(), consumer, msg.UUID)

					_, err := b.handle(store, key, func(context.Context) error {
						if tries%7 == 3 {
							return errUndo
						}
						return nil
					})
					if err != nil {
						msg.Nack()
						continue
					}

					msg.Ack()
				}
			})
		}
	}

	for i := range all { // half of the messages are already accepted, and half are not
		_, err := b.handle(b.second, plainKey(all[i].Message.UUID), nil)
		require.NoError(t, err)
	}

	b.accept(t, all...)
	b.requireStored(t, inboxstore.Stored{})

	for _, unsubscribe := range closers {
		unsubscribe()
	}
	handlers.Wait()

	effects := b.effects(t)
	require.Len(t, effects, n, "lost=%d", n-len(effects))

	for id, times := range effects {
		require.Equal(t, 1, times, "%s: double=%d", id, times-1)
	}
}
