//go:build extended

package kafka_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

// slowPostponer runs a pending function before it stores a failed message.
type slowPostponer struct {
	storeapi.Inbox
	pending chan func()
}

func (s slowPostponer) Postpone(
	ctx context.Context,
	p delivery.Postponed,
	backoff func(int) time.Duration,
	details delivery.Details,
) (int, time.Duration, error) {
	(<-s.pending)()
	return s.Inbox.Postpone(ctx, p, backoff, details)
}

// A middleware that runs the parts of a message concurrently can return at the first error. A late part is rejected for
// its ID, which must not undo the failure that is being stored.
func TestB16_LatePartDoesNotHideAFailure(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	s.Produce(t, keyed("a0"), keyed("a1"), keyed("a2"))
	store := slowPostponer{Inbox: storeapi.InboxOf(s.store), pending: make(chan func(), 1)}
	cfg := router.Config{Inbox: inboxtest.WithProtocol(s.store, store), EnableOutbox: router.Off}
	cfg.Retry.Tries = 1
	cfg.Retry.Pauses = []time.Duration{time.Hour}
	r, err := router.New(cfg, s.log)
	require.NoError(t, err)

	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(m *message.Message) ([]*message.Message, error) {
			if m.UUID == "a1" && len(store.pending) == 0 {
				part := message.NewMessageWithContext(m.Context(), "part", nil)
				store.pending <- func() { _, _ = next(part) }
			}
			return next(m)
		}
	})

	r.AddConsumerHandler("c", s.Name, s.native(), func(m *message.Message) error {
		switch m.UUID {
		case "a0":
			time.Sleep(60 * time.Millisecond) // a1 then reads a summary
		case "a1":
			return fixture.ErrPlanned
		}
		return nil
	})

	testutil.Run(t, r)

	s.awaitCommitted(3)
	require.Equal(t, inboxstore.Stored{Waiting: 2}, s.stored())
}

func TestB16_ChainKeepsARedeliveredRecordDead(t *testing.T) {
	t.Parallel()
	t.Run("same ID", func(t *testing.T) { require.Equal(t, 1, redeliverDeadToChain(t)) })
	t.Run("changed ID", func(t *testing.T) { require.Zero(t, redeliverDeadToChain(t, changeID)) })
}

// redeliverDeadToChain delivers a failing record twice, and returns how often its handler has run.
func redeliverDeadToChain(t *testing.T, application ...message.HandlerMiddleware) (runs int) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))

	chain, err := middleware.Chain(middleware.ChainConfig{
		Inbox: s.store, Consumer: func(*message.Message) string { return "c" }, Logger: s.log,
		Application: application,
	})
	require.NoError(t, err)

	handle := pipeline.Wrap(func(*message.Message) ([]*message.Message, error) {
		runs++
		return nil, middleware.Permanent(fixture.ErrPlanned)
	}, chain)

	s.send("b1", "a1")

	for range 2 {
		subscriber := s.native()
		messages := s.subscribe(subscriber)
		expect(t, messages, "b1") // holds the offset back
		msg := expect(t, messages, "a1")
		_, err := handle(msg)
		require.NoError(t, err)

		msg.Ack()
		require.NoError(t, subscriber.Close())
	}

	require.Equal(t, inboxstore.Stored{Dead: 1}, s.stored())
	return runs
}

func TestSubscriberAppliesMaxDecompressBatchBytes(t *testing.T) {
	t.Parallel()

	s := withoutInbox(t, kafkatest.New(t, 1))
	producer, err := kgo.NewClient(kgo.SeedBrokers(s.Brokers...), kgo.ProducerBatchCompression(kgo.Lz4Compression()))
	require.NoError(t, err)
	defer producer.Close()

	require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: s.Name, Value: make([]byte, 500_000)}).FirstErr())
	subscriber := s.subscriber(kafka.SubscriberConfig{Options: []kgo.Opt{kgo.MaxDecompressBatchBytes(100_000)}})
	messages := s.subscribe(subscriber)
	s.await("a delivery or a failed fetch", func() bool {
		select {
		case <-messages:
			return true
		default:
			return s.log.Has("error", "kafka_consume_failed") && subscriber.Ping(t.Context()) != nil
		}
	})

	require.ErrorIs(t, subscriber.Ping(t.Context()), kgo.ErrMaxDecompress)
}

func TestB16_FetchesShrinkForCompressedRecords(t *testing.T) {
	t.Parallel()

	s := withoutInbox(t, kafkatest.NewFake(t, 1))
	producer, err := kgo.NewClient(kgo.SeedBrokers(s.Brokers...), kgo.ProducerBatchCompression(kgo.Lz4Compression()))
	require.NoError(t, err)
	defer producer.Close()

	for range 20 {
		require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: s.Name, Value: make([]byte, 500_000)}).FirstErr())
	}

	var shrunk atomic.Bool
	s.Fake.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
		shrunk.Store(request.(*kmsg.FetchRequest).MaxBytes < 1<<20)
		return nil, nil, false
	})

	messages := s.subscribe(s.native())
	for range 20 {
		testutil.Receive(t, "a delivery", messages).Ack()
	}

	s.await("a smaller fetch", shrunk.Load)
}
