//go:build extended

package kafka_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	wmkafka "github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

// failUntil returns a handler that fails the message a1 until fixed is set.
func failUntil(fixed *atomic.Bool) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		if msg.UUID == "a1" && !fixed.Load() {
			return fixture.ErrPlanned
		}
		return nil
	}
}

func TestB16_FailedMessageBlocksOnlyItsKey(t *testing.T) {
	t.Parallel()

	configure := func(cfg router.SubscriberConfig) func(message.Subscriber) message.Subscriber {
		return func(s message.Subscriber) message.Subscriber { return router.Configure(s, cfg) }
	}
	byKey := []string{"b1", "a1", "a2"}
	for name, c := range map[string]struct {
		wrap    func(message.Subscriber) message.Subscriber
		waiting int64
		passing int
		want    []string
	}{
		"default":                  {configure(router.SubscriberConfig{}), 2, 1, byKey},
		"Batch":                    {configure(router.SubscriberConfig{Batch: 10}), 2, 1, byKey},
		"wrapped":                  {func(s message.Subscriber) message.Subscriber { return struct{ message.Subscriber }{s} }, 2, 1, byKey},
		"hidden":                   {func(s message.Subscriber) message.Subscriber { return fake.SubscriberFunc(s.Subscribe) }, 2, 1, byKey},
		"Ordered on":               {configure(router.SubscriberConfig{Ordered: router.On}), 1, 0, []string{"a1", "a2", "b1"}},
		"OrderingKey":              {configure(router.SubscriberConfig{OrderingKey: func(m *message.Message) string { return m.UUID[1:] }}), 2, 1, []string{"a2", "a1", "b1"}},
		"Ordered on without a key": {configure(router.SubscriberConfig{Ordered: router.On, OrderingKey: func(*message.Message) string { return "" }}), 1, 0, []string{"a1", "a2", "b1"}},
		"Ordered off": {func(s message.Subscriber) message.Subscriber {
			return router.Configure(router.Parallel(s, 1), router.SubscriberConfig{Ordered: router.Off})
		}, 1, 2, []string{"a2", "b1", "a1"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newService(t, kafkatest.New(t, 1))
			fixed := new(atomic.Bool)
			s.send("a1", "a2", "b1")
			s.run(c.wrap(s.native()), failUntil(fixed))
			s.awaitStored(inboxstore.Stored{Waiting: c.waiting})
			s.awaitProcessed(c.passing)
			fixed.Store(true)
			s.retryNow()
			ids := s.awaitProcessed(3)

			s.awaitStored(inboxstore.Stored{})
			require.Equal(t, c.want, ids)
		})
	}
}

func TestB16_MessageWithoutItsRecordIsNotOvertaken(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	subscriber, err := message.MessageTransformSubscriberDecorator(func(msg *message.Message) { msg.SetContext(context.Background()) })(s.native())
	require.NoError(t, err)
	s.send("a1", "a2")
	stop := s.run(subscriber, failUntil(new(atomic.Bool)))
	s.await("a logged retry", func() bool { return s.log.Has("debug", "next_try_in") })
	s.send("b1")
	s.awaitProcessed(1)

	stop()
	require.Equal(t, []string{"b1"}, s.awaitProcessed(1))
	require.Zero(t, s.Committed(t, s.Name))
}

func TestB16_SwitchingSubscribersKeepsTheOrderOfStoredMessages(t *testing.T) {
	t.Parallel()

	for name, order := range map[string][2]func(*service) message.Subscriber{
		"from watermill-kafka": {(*service).watermill, (*service).native},
		"to watermill-kafka":   {(*service).native, (*service).watermill},
	} {
		t.Run(name, func(t *testing.T) {
			s := newService(t, kafkatest.New(t, 2))
			fixed := new(atomic.Bool)
			s.send("a1")
			stop := s.run(order[0](s), failUntil(fixed))
			s.awaitStored(inboxstore.Stored{Waiting: 1})
			stop()
			s.commit(1)
			s.send("a2")
			s.run(router.Parallel(order[1](s), 1), failUntil(fixed))
			s.awaitStored(inboxstore.Stored{Waiting: 2})
			other := keyed("b1")
			other.Partition = 1
			s.Produce(t, other, keyed("a3"))
			s.awaitProcessed(1)
			fixed.Store(true)

			s.retryNow()
			require.Equal(t, []string{"b1", "a1", "a2", "a3"}, s.awaitProcessed(4))
		})
	}
}

func TestB16_RedeliveredDeadMessageStaysDead(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	s.send("a1")
	s.Produce(t, &kgo.Record{Value: []byte("no key and no ID")})
	stop := s.run(s.native(), func(*message.Message) error { return middleware.Permanent(fixture.ErrPlanned) })
	s.awaitStored(inboxstore.Stored{Dead: 2})
	stop()
	s.commit(0)
	s.send("a2")
	s.run(s.native(), succeed)

	s.awaitCommitted(3)
	require.Equal(t, []string{"a2"}, s.awaitProcessed(1))
}

func TestB16_RetryHasTheRecordUnchanged(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	const binary = "\x00\xff"
	headers := []kgo.RecordHeader{{Key: "h", Value: []byte(binary)}}
	s.Produce(t, &kgo.Record{Key: []byte(binary), Headers: headers}, &kgo.Record{Value: []byte{}}, &kgo.Record{})

	seen := make(chan string, 6)
	s.run(s.native(), func(msg *message.Message) error {
		key, _ := kafka.MessageKeyFromCtx(msg.Context())
		offset, _ := wmkafka.MessagePartitionOffsetFromCtx(msg.Context())
		seen <- fmt.Sprintf("%d %x %t %x", offset, key, msg.Payload == nil, msg.Metadata)
		return fixture.ErrPlanned
	})

	next := func() string { return testutil.Receive(t, "a call of the handler", seen) }
	want := []string{"0 00ff true map[68:00ff]", "1  false map[]", "2  true map[]"}
	require.ElementsMatch(t, want, []string{next(), next(), next()})

	s.awaitStored(inboxstore.Stored{Waiting: 3})
	s.retryNow()
	require.ElementsMatch(t, want, []string{next(), next(), next()})
}

// brittle cannot decode the message a1 until it is fixed.
type brittle struct{ fixed atomic.Bool }

func (b *brittle) Unmarshal(r *kgo.Record) (*message.Message, error) {
	if string(r.Value) == "a1" && !b.fixed.Load() {
		panic("planned")
	}
	return kafka.DefaultMarshaler{}.Unmarshal(r)
}

func TestA11_B16_UndecodableRecordIsDeadOnce(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	unmarshaler := new(brittle)
	cfg := kafka.SubscriberConfig{Unmarshaler: unmarshaler}
	s.send("a1", "a2")
	stop := s.run(s.subscriber(cfg), succeed)
	s.awaitProcessed(1)
	stop()
	s.commit(0)
	s.send("a3")

	s.run(s.subscriber(cfg), func(msg *message.Message) error {
		if key, _ := kafka.MessageKeyFromCtx(msg.Context()); string(key) != "a" {
			return fmt.Errorf("the key is %q", key)
		}
		return nil
	})

	s.awaitProcessed(2)
	dead, err := s.store.ListDead(t.Context(), inboxstore.DeadFilter{Consumer: "c"})
	require.NoError(t, err)
	require.Len(t, dead, 1)

	unmarshaler.fixed.Store(true)
	_, err = s.store.ReplayDead(t.Context(), dead[0].Seq)
	require.NoError(t, err)
	require.Equal(t, []string{"a2", "a3", "a1"}, s.awaitProcessed(3))
}

func TestB16_UndecodableRecordWaitsWithoutARouter(t *testing.T) {
	t.Parallel()

	s := withoutInbox(t, kafkatest.New(t, 1))
	unmarshaler := new(brittle)
	s.send("a1", "a2", "b1")
	messages := s.subscribe(s.subscriber(kafka.SubscriberConfig{Unmarshaler: unmarshaler}))

	expect(t, messages, "b1").Ack()
	require.True(t, s.log.Has("error", "kafka_unmarshal_failed"))

	unmarshaler.fixed.Store(true)
	expect(t, messages, "a1").Ack()
	expect(t, messages, "a2").Ack()
}

type fetchCounter struct{ atomic.Int64 }

func (c *fetchCounter) OnFetchRecordBuffered(*kgo.Record) { c.Add(1) }

func TestB16_PausedConsumerStaysInTheGroupAndReportsItsLag(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	fetched := new(fetchCounter)
	_, err := s.store.Pause(t.Context(), inbox.Pause{Name: "c"})
	require.NoError(t, err)

	s.run(s.subscriber(kafka.SubscriberConfig{Options: []kgo.Opt{kgo.WithHooks(fetched)}}), succeed)
	s.awaitLag(0)
	s.send("a1", "a2")
	s.awaitLag(2)
	require.Zero(t, fetched.Load())

	_, err = s.store.Resume(t.Context(), "c")
	require.NoError(t, err)
	require.Equal(t, []string{"a1", "a2"}, s.awaitProcessed(2))

	s.awaitLag(0)
	require.Equal(t, 1, s.log.Count("info", "kafka_partitions_assigned"))
}
