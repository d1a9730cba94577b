package storetest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	newlyAccepted   = inboxstore.Accepted
	alreadyAccepted = inboxstore.AlreadyAccepted
)

func acceptNeedsAUnitOfWork(t *testing.T, b *storedBench) {
	_, err := b.Accept(t.Context(), inboxEnvelope("a"))
	require.ErrorIs(t, err, uow.ErrNoTransaction)
	b.requireStored(t, inboxstore.Stored{})
}

// For one consumer, both the message ID and the idempotency key identify a message, regardless of
// the topic. Results are returned in the order of the arguments.
func acceptedResultsComeInTheOrderGiven(t *testing.T, b *storedBench) {
	first := inboxEnvelope("stored")
	first.IdempotencyKey = "k1"
	first.Tenant = "t"
	seq := b.accept(t, first)[0].Seq

	sameKey := inboxEnvelope("other id")
	sameKey.IdempotencyKey = "k1"
	sameKey.Tenant = "t"

	otherTenant := inboxEnvelope("other tenant")
	otherTenant.IdempotencyKey = "k1"

	otherTopic := inboxEnvelope("stored")
	otherTopic.Topic = "audit"

	otherConsumer := inboxEnvelope("stored")
	otherConsumer.Consumer = "audit"

	results := b.accept(t, inboxEnvelope("z"), inboxEnvelope("stored"), sameKey, inboxEnvelope("a"),
		otherTenant, otherTopic, otherConsumer,
		inboxEnvelope("z"), sameKey)

	stored, outcomes := acceptedIDs(results)
	assert.Equal(t, []inboxstore.Outcome{
		newlyAccepted,
		alreadyAccepted,
		alreadyAccepted,
		newlyAccepted,
		newlyAccepted,
		alreadyAccepted,
		newlyAccepted,
		alreadyAccepted,
		alreadyAccepted,
	}, outcomes)
	assert.Equal(t, []string{"z", "stored", "stored", "a", "other tenant", "stored", "stored", "z", "stored"}, stored)

	assert.Equal(t, seq, results[1].Seq)
	assert.Equal(t, seq, results[2].Seq)
	assert.Equal(t, results[0].Seq, results[7].Seq)
	assert.Equal(t, consumer, results[1].Envelope.Consumer)
	assert.Equal(t, "audit", results[6].Envelope.Consumer)

	assert.False(t, results[1].Conflict)
	assert.False(t, results[2].Conflict, "same key, other payload")

	assert.Less(t, results[0].Seq, results[3].Seq, "numbers follow the order given, not that of the ids")
	assert.Less(t, results[3].Seq, results[4].Seq)
}

func acceptedEnvelopeIsReturned(t *testing.T, b *storedBench) {
	e := inboxEnvelope("a")
	e.Tenant = "t"
	e.IdempotencyKey = "ik"
	e.OrderingKey = "ok"
	e.ContentType = "application/json"
	e.Source = "billing"
	e.OccurredAt = time.Date(2020, 1, 2, 3, 4, 5, 678901000, time.UTC)
	e.DueAt = time.Date(2021, 1, 2, 3, 4, 5, 678901000, time.UTC)
	e.Message.Metadata = message.Metadata{"html": "<a href=\"x\">&\u2028</a>", "empty": "", "k\"ey": "\\ \n ü"}
	e.Message.Payload = []byte{0, 1, 0xff, '\''}
	b.accept(t, e)

	again := b.accept(t, e)[0]
	require.Equal(t, alreadyAccepted, again.Outcome)
	assert.Equal(t, e.Message.Metadata, again.Envelope.Message.Metadata)
	assert.Equal(t, e.Message.Payload, again.Envelope.Message.Payload)

	again.Envelope.Message = e.Message
	assert.Equal(t, e, again.Envelope)

	bare := inboxstore.Envelope{
		Consumer: consumer,
		Message:  message.NewMessage("bare", nil),
	}
	b.accept(t, bare)
	assert.Equal(t, consumer, b.accept(t, bare)[0].Envelope.Topic, "without a topic it is the consumer's name")
}

// B1, A4: a broker message that has been processed cannot be accepted again under the same ID or
// idempotency key. The result has no payload, because none was stored.
func handledMessageIsAlreadyAccepted(t *testing.T, b *storedBench) {
	key := plainKey("by broker")
	key.Tenant = "t"
	key.IdempotencyKey = "k"
	b.requireHandled(t, inbox.Fresh, b.StoredStore, key)

	other := inboxEnvelope("other id")
	other.Tenant = "t"
	other.IdempotencyKey = "k"

	for _, r := range b.accept(t, inboxEnvelope("by broker"), other) {
		assert.Equal(t, alreadyAccepted, r.Outcome)
		assert.Zero(t, r.Seq)
		assert.False(t, r.Conflict)
		assert.Equal(t, "by broker", r.Envelope.Message.UUID, "the one that came first")
		assert.Empty(t, r.Envelope.Topic)
		assert.Contains(t, []string{"", "t"}, r.Envelope.Tenant)
		assert.Empty(t, r.Envelope.Message.Payload)
	}

	b.requireStored(t, inboxstore.Stored{})
}

// Accepting a duplicate waits for the transaction that holds the original. The outcome depends on
// whether that transaction commits.
func duplicateOfAnOpenAcceptWaits(t *testing.T, b *storedBench) {
	for _, outcome := range []struct {
		err  error
		want inboxstore.Outcome
	}{
		{err: nil, want: alreadyAccepted},
		{err: errUndo, want: newlyAccepted},
	} {
		id := fmt.Sprint("m", int(outcome.want))
		staged := make(chan struct{})
		finish := make(chan struct{})

		var wg sync.WaitGroup
		wg.Go(func() {
			_ = b.UnitOfWork().Do(context.Background(), func(ctx context.Context) error {
				_, err := b.Accept(ctx, inboxEnvelope(id))
				assert.NoError(t, err)
				close(staged)
				<-finish
				return outcome.err
			})
		})

		testutil.Receive(t, "the first Accept", staged, patiently)
		answer := inBackground(func() inboxstore.Outcome {
			results, err := b.second.AcceptOwn(context.Background(), inboxEnvelope(id), inboxEnvelope(id+"+"))
			if !assert.NoError(t, err) {
				return 0
			}
			assert.Equal(t, newlyAccepted, results[1].Outcome)
			return results[0].Outcome
		})

		requireBlocked(t, b.bench, answer)

		close(finish)
		assert.Equal(t, outcome.want, testutil.Receive(t, "the second Accept", answer, patiently))
		wg.Wait()
	}
}

func waitForAnOpenAcceptIsBounded(t *testing.T, b *storedBench) {
	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		_, err := b.Accept(ctx, inboxEnvelope("a"))
		require.NoError(t, err)

		_, err = b.second.AcceptOwn(t.Context(), inboxEnvelope("a"))
		require.Error(t, err)
		return nil
	}))

	b.requireStored(t, inboxstore.Stored{Accepted: 1})
}

func rollbackLeavesNothingAccepted(t *testing.T, b *storedBench) {
	require.ErrorIs(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		_, err := b.Accept(ctx, inboxEnvelope("a"))
		require.NoError(t, err)
		return errUndo
	}), errUndo)

	b.requireStored(t, inboxstore.Stored{})
	assert.Equal(t, newlyAccepted, b.accept(t, inboxEnvelope("a"))[0].Outcome)
}

// Accepted messages are rolled back with the caller's transaction, whether it is passed as an
// argument or carried by the context.
func callersTransactionAccepts(t *testing.T, b *storedBench) {
	store, ok := b.StoredStore.(TxAcceptor)
	require.True(t, ok, "the store cannot join")

	require.ErrorIs(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		conn, err := b.work.Conn(ctx)
		require.NoError(t, err)
		tx := conn.Native()

		results, err := store.AcceptTx(context.Background(), tx, inboxEnvelope("given"))
		require.NoError(t, err)
		assert.Equal(t, newlyAccepted, results[0].Outcome)

		results, err = b.Accept(ctx, inboxEnvelope("given"), inboxEnvelope("carried"))
		require.NoError(t, err)
		assert.Equal(t, alreadyAccepted, results[0].Outcome)
		assert.Equal(t, newlyAccepted, results[1].Outcome)

		_, err = store.AcceptTx(context.Background(), tx, inboxEnvelope("refused"), inboxEnvelope(""))
		require.ErrorIs(t, err, inbox.ErrNoMessageID)
		return errUndo
	}), errUndo)

	b.requireStored(t, inboxstore.Stored{})
}

func ownAcceptWhateverTheContextCarries(t *testing.T, b *storedBench) {
	require.ErrorIs(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		_, err := b.Accept(ctx, inboxEnvelope("carried"))
		require.NoError(t, err)

		_, err = b.AcceptOwn(ctx, inboxEnvelope("own"))
		require.NoError(t, err)
		return errUndo
	}), errUndo)

	results := b.accept(t, inboxEnvelope("carried"), inboxEnvelope("own"))
	_, outcomes := acceptedIDs(results)
	require.Equal(t, []inboxstore.Outcome{newlyAccepted, alreadyAccepted}, outcomes)
}

func anyNumberOfSeveralConsumers(t *testing.T, b *storedBench) {
	n := 6_000
	if b.SingleWriter {
		n = 2_300 // still needs several statements for each consumer
	}

	batch := make([]inboxstore.Envelope, n)
	for i := range batch {
		batch[i] = inboxEnvelope(fmt.Sprintf("id-%d", (i*7919)%n))
		if i%2 == 0 {
			batch[i].Consumer = "audit"
		}
	}

	results := b.accept(t, batch...)
	require.Len(t, results, n)

	for i, r := range results {
		require.Equal(t, newlyAccepted, r.Outcome)
		require.Equal(t, batch[i].Consumer, r.Envelope.Consumer)
		require.Equal(t, batch[i].Message.UUID, r.Envelope.Message.UUID)
		if i > 1 {
			require.Greater(t, r.Seq, results[i-2].Seq, "of one consumer")
		}
	}

	for _, r := range b.accept(t, batch...) {
		require.Equal(t, alreadyAccepted, r.Outcome)
	}
}

// Two transactions repeatedly accept the same messages in opposite order. They must not deadlock,
// and each message must be stored exactly once.
func oppositeAcceptsCannotDeadlock(t *testing.T, b *storedBench) {
	rounds := 10

	n := 200
	if b.SingleWriter {
		rounds = 3
		n = 50
	}

	for round := range rounds {
		var wg sync.WaitGroup
		fresh := make([]int, 2)
		for side := range 2 {
			batch := make([]inboxstore.Envelope, n)
			for i := range batch {
				at := i
				if side == 1 {
					at = n - 1 - i
				}

				batch[i] = inboxEnvelope(fmt.Sprintf("%d-%d", round, at))
				if at%2 == 0 { // same idempotency key, different message ID
					batch[i] = inboxEnvelope(fmt.Sprintf("%d-%d-%d", side, round, (at*7919)%1000))
					batch[i].IdempotencyKey = fmt.Sprintf("%d-%d", round, at)
				}

				if at%3 == 0 {
					batch[i].Consumer = "audit"
				}
			}

			wg.Go(func() {
				store := []StoredStore{b.StoredStore, b.second}[side]
				assert.NoError(t, store.UnitOfWork().Do(context.Background(), func(ctx context.Context) error {
					results, err := store.Accept(ctx, batch...)
					for _, r := range results {
						if r.Outcome == newlyAccepted {
							fresh[side]++
						}
					}
					return err
				}))
			})
		}

		wg.Wait()
		require.Equal(t, n, fresh[0]+fresh[1])
	}
}

func everyFaultIsNamedBeforeAnythingIsWritten(t *testing.T, b *storedBench) {
	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		nobody := inboxEnvelope("a")
		nobody.Consumer = ""
		long := inboxEnvelope("b")
		long.Consumer = strings.Repeat("x", 256)

		_, err := b.Accept(ctx, inboxEnvelope("good"), nobody, long)
		require.ErrorIs(t, err, outboxstore.ErrInvalid)
		assert.ErrorContains(t, err, "envelope 1: outboxstore: the envelope is invalid: Consumer is empty")
		assert.ErrorContains(t, err, "envelope 2: outboxstore: the envelope is invalid: Consumer has 256 bytes")

		other := inboxEnvelope("")
		other.Consumer = "zzz" // sorts last, so it would be written last
		big := inboxEnvelope("big")
		big.Message.Payload = make([]byte, outboxstore.DefaultMaxPayload+1)

		_, err = b.Accept(ctx, inboxEnvelope("good"), other, big)
		require.ErrorIs(t, err, inbox.ErrNoMessageID)
		assert.ErrorContains(t, err, "envelope 1: inbox: the message has no ID")
		assert.ErrorContains(t, err, "Message.Payload has 1048577 bytes, at most 1048576")

		_, err = b.Accept(ctx, inboxEnvelope("fine"))
		return err
	}))

	b.requireStored(t, inboxstore.Stored{Accepted: 1})
}
