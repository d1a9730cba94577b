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
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// This file tests GiveUp for accepted messages that have never failed, but whose lease has expired.

// expiredLeaseError is the error that GiveUp stores for such a message.
const expiredLeaseError = "given up after its lease had expired"

// hungDelivery is the delivery of a message whose handler has not returned.
type hungDelivery struct {
	seq        int64
	msg        *message.Message
	subscriber *inboxstore.Subscriber
}

// hang accepts and delivers a message. Its lease is current, and is not renewed during the test.
func (b *storedBench) hang(t *testing.T, e inboxstore.Envelope) hungDelivery {
	t.Helper()
	seq := b.accept(t, e)[0].Seq

	cfg := inboxstore.SubscriberConfig{Workers: 1, Poll: never, Lease: never, CloseTimeout: patience}
	subscriber, err := inboxstore.NewSubscriber(b.StoredStore, cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, subscriber.Close()) })

	// Ending the subscription stops its claims, which would take over an expired lease. The delivery continues.
	ctx, endSubscription := context.WithCancel(t.Context())
	defer endSubscription()
	messages, err := subscriber.Subscribe(ctx, consumer)
	require.NoError(t, err)

	msg := awaitDelivery(t, messages)
	t.Cleanup(func() { msg.Nack() })
	return hungDelivery{seq: seq, msg: msg, subscriber: subscriber}
}

// expireLeases lets every lease expire. The literal is in the past as a date and as microseconds.
func (b *storedBench) expireLeases(t *testing.T) {
	t.Helper()
	b.do(t, b.work.Dialect().Rewrite(`UPDATE inbox_stored SET lease_until = '20000101' WHERE state = 'leased'`))
}

// giveUp gives up messages as another process would, and returns how many became dead.
func (b *storedBench) giveUp(t *testing.T, seqs ...int64) int {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	changed, err := b.second.(retryQueueOperator).GiveUp(ctx, seqs...)
	require.NoError(t, err)
	return changed.Changed
}

// GiveUp takes a lease only after it has expired. The dead message has its payload, and can be replayed.
func expiredLeaseIsGivenUp(t *testing.T, b *storedBench) {
	e := inboxEnvelope("a")
	e.Message.Payload = []byte("order 4711")
	hung := b.hang(t, e)

	require.Zero(t, b.giveUp(t, hung.seq), "the lease is current")

	b.expireLeases(t)
	require.Equal(t, 1, b.giveUp(t, hung.seq))

	deadLetters := b.second.(DeadLetters)
	dead, err := deadLetters.ReadDead(t.Context(), hung.seq)
	require.NoError(t, err)
	assert.Equal(t, "order 4711", string(dead.Envelope.Message.Payload))
	assert.Zero(t, dead.Attempts)
	assert.Equal(t, expiredLeaseError, dead.LastError)

	_, err = deadLetters.ReplayDead(t.Context(), hung.seq)
	require.NoError(t, err)
	messages, _ := subscribe(t, b.second, fastPolling())
	replayed := awaitDelivery(t, messages)

	// The old delivery commits neither beside the replay nor after it.
	b.requireHandled(t, inbox.InFlight, b.StoredStore, deliveredKey(t, hung.msg))
	b.requireHandled(t, inbox.Fresh, b.second, deliveredKey(t, replayed))
	replayed.Ack()
	b.requireHandled(t, inbox.Duplicate, b.StoredStore, deliveredKey(t, hung.msg))

	b.requireStored(t, inboxstore.Stored{})
	b.requireEffects(t, "a")
}

// Of several messages that have never failed, GiveUp changes only those whose lease has expired.
func pageOfExpiredLeasesIsGivenUp(t *testing.T, b *storedBench) {
	var seqs []int64
	for _, id := range []string{"expired 1", "expired 2"} {
		seqs = append(seqs, b.hang(t, inboxEnvelope(id)).seq)
	}

	current := b.hang(t, inboxEnvelope("current"))
	scheduled := inboxEnvelope("scheduled")
	scheduled.DueAt = time.Now().Add(never)
	seqs = append(seqs, current.seq, b.accept(t, scheduled)[0].Seq)
	b.do(t, b.work.Dialect().Rewrite(`UPDATE inbox_stored SET lease_until = '20000101'
		WHERE message_id IN ('expired 1', 'expired 2')`))

	require.Equal(t, 2, b.giveUp(t, seqs...))

	dead, err := b.second.(DeadLetters).ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, dead, 2)
	assert.Equal(t, "expired 1", dead[0].Envelope.Message.UUID)
	assert.Equal(t, "expired 2", dead[1].Envelope.Message.UUID)
	b.requireHandled(t, inbox.Fresh, b.StoredStore, deliveredKey(t, current.msg))
}

// In one call, each message gets the error that applies to it.
func givenUpMessagesGetTheirOwnErrors(t *testing.T, b *storedBench) {
	var seqs []int64
	for _, id := range []string{"expired", "failed", "waiting"} {
		seqs = append(seqs, b.hang(t, inboxEnvelope(id)).seq)
	}

	b.expireLeases(t)
	b.do(t, b.work.Dialect().Rewrite(`UPDATE inbox_stored SET last_error = 'card declined' WHERE message_id = 'failed'`))
	b.do(t, b.work.Dialect().Rewrite(`UPDATE inbox_stored
		SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL, last_error = ''
		WHERE message_id = 'waiting'`))

	require.Equal(t, len(seqs), b.giveUp(t, seqs...))

	dead, err := b.second.(DeadLetters).ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, dead, len(seqs))
	assert.Equal(t, expiredLeaseError, dead[0].LastError)
	assert.Equal(t, "card declined", dead[1].LastError)
	assert.Equal(t, msgstate.NeverFailedText, dead[2].LastError)
}

// A delivery that continues after its message was given up can neither commit nor change the dead message.
func givenUpHolderChangesNothing(t *testing.T, b *storedBench) {
	hung := b.hang(t, inboxEnvelope("a"))
	b.expireLeases(t)
	require.Equal(t, 1, b.giveUp(t, hung.seq))

	deadLetters := b.second.(DeadLetters)
	before, err := deadLetters.ReadDead(t.Context(), hung.seq)
	require.NoError(t, err)

	b.requireHandled(t, inbox.InFlight, b.StoredStore, deliveredKey(t, hung.msg))

	ctx := context.WithoutCancel(hung.msg.Context())
	_, _, err = inboxtest.Protocol(b).Postpone(ctx, redelivered(t, hung.msg), func(int) time.Duration { return moment })
	require.ErrorIs(t, err, inbox.ErrInFlight)

	err = inboxtest.Protocol(b).Bury(ctx, inbox.Dead{Consumer: consumer, MessageID: "a", Error: "stale"})
	require.ErrorIs(t, err, inbox.ErrInFlight)

	hung.msg.Ack()
	require.NoError(t, hung.subscriber.Close()) // waits until the ack is recorded

	b.requireStored(t, inboxstore.Stored{Dead: 1})
	after, err := deadLetters.ReadDead(t.Context(), hung.seq)
	require.NoError(t, err)
	assert.Equal(t, before.LastError, after.LastError)
	assert.Equal(t, before.Envelope.Message.Payload, after.Envelope.Message.Payload)
	b.requireEffects(t)
}

// A handler's lease expires while its transaction is open, because the row lock replaces the renewals. That
// transaction can still commit, so GiveUp skips the message, and does not wait indefinitely.
func giveUpSkipsAnOpenTransaction(t *testing.T, b *storedBench) {
	hung := b.hang(t, inboxEnvelope("a"))
	b.expireLeases(t)

	outcome, err := b.handle(b.StoredStore, deliveredKey(t, hung.msg), func(context.Context) error {
		assert.Zero(t, b.giveUp(t, hung.seq))
		return nil
	})
	require.NoError(t, err)
	require.Equal(t, inbox.Fresh, outcome)

	require.Zero(t, b.giveUp(t, hung.seq), "the message is processed")
	b.requireStored(t, inboxstore.Stored{})
	b.requireEffects(t, "a")
}
