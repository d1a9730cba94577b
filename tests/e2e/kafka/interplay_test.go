//go:build extended

package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

func (s *service) stored() inboxstore.Stored {
	stored, err := s.store.Stored(s.t.Context(), "c")
	require.NoError(s.t, err)
	return stored
}

// rebalance makes the group's only member join again.
func (s *service) rebalance() {
	before := s.log.Count("info", "kafka_partitions_assigned")
	s.Fake.ControlKey(kmsg.Heartbeat.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		response := request.ResponseKind().(*kmsg.HeartbeatResponse)
		response.ErrorCode = kerr.RebalanceInProgress.Code
		return response, nil, true
	})
	s.await("a new assignment", func() bool { return s.log.Count("info", "kafka_partitions_assigned") > before })
}

func TestB16_FailureFromWatermillKafkaLeavesTheBacklogInKafka(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 2))
	fixed := new(atomic.Bool)
	s.send("a1")
	stop := s.run(s.watermill(), failUntil(fixed))
	s.awaitStored(inboxstore.Stored{Waiting: 1})
	stop()

	var records []*kgo.Record
	for i := range 300 {
		records = append(records, &kgo.Record{Key: fmt.Append(nil, i)})
	}

	s.Produce(t, records...)
	s.run(s.native(), failUntil(fixed))
	s.passOtherPartition()
	require.Less(t, s.stored().Waiting, int64(50))
}

func TestB16_DeadMessageStaysDeadAfterARollback(t *testing.T) {
	t.Parallel()

	for name, orderingKey := range map[string]func(*message.Message) string{"default": nil, "OrderingKey": func(m *message.Message) string { return m.UUID }} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			s := newService(t, kafkatest.New(t, 1))
			cfg := router.SubscriberConfig{OrderingKey: orderingKey}
			keyless := keyed("b1")
			keyless.Key = nil
			s.Produce(t, keyed("a1"), keyless)
			stop := s.run(router.Configure(s.native(), cfg), func(*message.Message) error { return middleware.Permanent(fixture.ErrPlanned) })
			s.awaitStored(inboxstore.Stored{Dead: 2})
			stop()
			s.commit(0) // as if an earlier record of another key were unfinished
			s.run(router.Configure(s.watermill(), cfg), succeed)

			s.awaitCommitted(2)
			require.Empty(t, s.awaitProcessed(0))
		})
	}
}

func TestB16_DeadMessageRunsIfItIsPublishedAgain(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	failed := new(atomic.Bool)
	s.send("a1")

	s.run(router.Configure(s.native(), router.SubscriberConfig{Ordered: router.On}), func(*message.Message) error {
		if !failed.Swap(true) {
			return middleware.Permanent(fixture.ErrPlanned)
		}
		return nil
	})

	s.awaitStored(inboxstore.Stored{Dead: 1})
	s.send("a1", "a2")
	require.Equal(t, "a1", s.awaitProcessed(1)[0])
}

type tenantKey struct{}

func withTenant(t *testing.T, s message.Subscriber) message.Subscriber {
	s, err := message.MessageTransformSubscriberDecorator(func(m *message.Message) {
		m.SetContext(context.WithValue(m.Context(), tenantKey{}, "acme"))
	})(s)
	require.NoError(t, err)
	return s
}

func TestB16_HeldFailuresDoNotBlockOtherPartitions(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 2))
	s.send(strings.Split("abcdefghijklmnop", "")...)

	s.run(struct{ message.Subscriber }{withTenant(t, s.native())}, func(m *message.Message) error {
		if m.UUID != "z1" {
			return fixture.ErrPlanned
		}
		return nil
	})

	testutil.EventuallyEqual(t, "the logged retries", 16, func() int {
		return s.log.Count("debug", "next_try_in")
	}, testutil.Showing(s.log.String))
	other := keyed("z1")
	other.Partition = 1
	s.Produce(t, other)
	s.awaitProcessed(1)
}

func TestB16_BlockedMessageKeepsItsWrappersValues(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 2))
	fixed := new(atomic.Bool)
	s.send("a1")
	stop := s.run(s.native(), failUntil(fixed))
	s.awaitCommitted(1)
	stop()
	s.send("a2")
	s.run(struct{ message.Subscriber }{withTenant(t, s.native())}, failUntil(fixed))

	s.passOtherPartition()
	require.EqualValues(t, 1, s.stored().Waiting, "a2 is stored without its tenant")

	fixed.Store(true)
	s.retryNow()
	require.Equal(t, []string{"z1", "a1", "a2"}, s.awaitProcessed(3))
}

// flaky fails once, and otherwise decodes the ordering key.
type flaky struct{ failed atomic.Bool }

func (f *flaky) Unmarshal(r *kgo.Record) (*message.Message, error) {
	if !f.failed.Swap(true) {
		return nil, fixture.ErrPlanned
	}
	msg, err := kafka.DefaultMarshaler{}.Unmarshal(r)
	msg.Metadata["account"] = string(r.Key)
	return msg, err
}

func TestB16_LateDecodingDoesNotFailOtherMessages(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	letters := new(fake.Publisher)

	failed := new(atomic.Bool)
	nackOnce := fake.Relay(func(m *message.Message, out chan<- *message.Message) {
		if failed.Swap(true) {
			out <- m
		} else {
			m.Nack() // as after a failure to store the dead message
		}
	})

	subscriber, err := nackOnce(s.subscriber(kafka.SubscriberConfig{Unmarshaler: new(flaky)}))
	require.NoError(t, err)
	s.send("a1")
	s.start(router.Config{Strict: true, DeadLetter: router.DeadLetter{Topic: "dead", Publisher: letters}}, func(r *router.Router) {
		r.AddConsumerHandler("c", s.Name, router.Configure(subscriber, router.SubscriberConfig{OrderingKey: func(m *message.Message) string { return m.Metadata["account"] }}), s.recording(succeed))
	})
	s.awaitCommitted(1)
	s.send("b1")

	s.awaitCommitted(2)
	require.Contains(t, s.awaitProcessed(0), "b1", "dead letters: %v", letters.IDs())
}

func TestB16_FailedOffsetFetchIsRetried(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.NewFake(t, 1))
	s.Fake.ControlKey(kmsg.OffsetFetch.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		response := request.ResponseKind().(*kmsg.OffsetFetchResponse)
		response.Groups = []kmsg.OffsetFetchResponseGroup{{Group: s.Name, Topics: []kmsg.OffsetFetchResponseGroupTopic{{
			Topic: s.Name, Partitions: []kmsg.OffsetFetchResponseGroupTopicPartition{{Offset: -1, ErrorCode: kerr.TopicAuthorizationFailed.Code}},
		}}}}
		return response, nil, true
	})

	subscriber := s.subscriber(kafka.SubscriberConfig{Options: []kgo.Opt{kgo.MaxVersions(kversion.V3_9_0())}})
	s.run(subscriber, succeed)
	s.awaitLag(0)
	s.send("a1")
	s.awaitProcessed(1)
}

func TestB16_RevocationCountsNoAttempt(t *testing.T) {
	t.Parallel()

	for _, mode := range []string{"default", "shared", "leased", "batch"} {
		t.Run(mode, func(t *testing.T) {
			s := newService(t, kafkatest.NewFake(t, 1))
			started := new(atomic.Bool)
			s.send("a1", "a2", "b1", "c1")
			subscriber := s.subscriber(kafka.SubscriberConfig{Options: []kgo.Opt{kgo.RebalanceTimeout(2 * time.Second)}})

			handle := func(ctx context.Context, messages []*message.Message) error {
				if !started.Swap(true) {
					<-ctx.Done()
					return errors.New("rpc error: code = Canceled")
				}
				for _, m := range messages {
					_ = s.recording(succeed)(m)
				}
				return nil
			}

			s.start(router.Config{Strict: true, CloseTimeout: 2 * time.Second}, func(r *router.Router) {
				if mode == "batch" {
					r.AddBatchHandler("c", s.Name, subscriber, router.BatchConfig{}, func(ctx context.Context, m []*message.Message) ([]*message.Message, error) {
						return nil, handle(ctx, m)
					})
					return
				}
				cfg := map[string]router.SubscriberConfig{"shared": {Batch: 10}, "leased": {Mode: router.Leased}}[mode]
				r.AddConsumerHandler("c", s.Name, router.Configure(subscriber, cfg), func(m *message.Message) error { return handle(m.Context(), []*message.Message{m}) })
			})

			s.await("the handler's start", started.Load)
			s.rebalance()
			s.awaitProcessed(4)
			require.Zero(t, s.stored())
		})
	}
}

func TestB16_RetryKeepsTheValuesOfATransformDecorator(t *testing.T) {
	t.Parallel()

	for name, subscriber := range map[string]func(*service) message.Subscriber{"watermill": (*service).watermill, "native": (*service).native} {
		t.Run(name, func(t *testing.T) {
			s := newService(t, kafkatest.New(t, 1))
			tenants := make(chan any, 2)
			s.send("a1")

			s.run(router.Configure(withTenant(t, subscriber(s)), router.SubscriberConfig{Retry: router.Retry{Pauses: []time.Duration{100 * time.Millisecond}}}), func(m *message.Message) error {
				tenants <- m.Context().Value(tenantKey{})
				return fixture.ErrPlanned
			})

			require.NotNil(t, testutil.Receive(t, "the first attempt", tenants))
			require.NotNil(t, testutil.Receive(t, "the retry", tenants), "the retry has no tenant")
		})
	}
}

// passOtherPartition waits until the latest replica has processed and committed a record of partition 1,
// which gives it time to mishandle the records of partition 0.
func (s *service) passOtherPartition() {
	before := s.Committed(s.t, s.Name)
	other := keyed("z1")
	other.Partition = 1
	s.Produce(s.t, other)
	s.await("the processing and commit of z1", func() bool {
		return slices.Contains(s.awaitProcessed(0), "z1") && s.Committed(s.t, s.Name) > before
	})
}

func TestB16_UnsafeSetupFailsAtStartup(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	ctx, cancel := context.WithTimeout(t.Context(), fixture.Timeout)
	defer cancel()

	r := s.newRouter(router.Config{})
	subscriber := s.native()
	r.AddConsumerHandler("billing", s.Name, subscriber, succeed)
	r.AddConsumerHandler("shipping", s.Name, subscriber, succeed)
	require.ErrorContains(t, r.Run(ctx), "rejects queue_shared")

	r = s.newRouter(router.Config{Strict: true})
	ownContext := fake.WithContext(s.native(), func(context.Context) context.Context { return context.Background() })
	r.AddConsumerHandler("c", s.Name, router.Configure(ownContext, router.SubscriberConfig{Ordered: router.On}), succeed)
	require.ErrorContains(t, r.Run(ctx), "pass on the context")
}

func TestB16_DeadMessageWithAChangedIDStaysDead(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	run := func() (stop func()) {
		return s.start(router.Config{}, func(r *router.Router) {
			r.AddMiddleware(changeID)
			r.AddConsumerHandler("c", s.Name, s.native(), s.recording(succeed))
		})
	}

	s.send("a1")
	stop := run()
	s.awaitStored(inboxstore.Stored{Dead: 1})
	stop()

	s.commit(0)
	s.send("a2")
	run()

	s.awaitCommitted(2)
	require.Equal(t, inboxstore.Stored{Dead: 2}, s.stored())
	require.Empty(t, s.awaitProcessed(0))
}

func changeID(next message.HandlerFunc) message.HandlerFunc {
	return func(m *message.Message) ([]*message.Message, error) {
		m.UUID = "event-" + string(m.Payload)
		return next(m)
	}
}

func TestB16_ChainKeepsTheOrderOfAKey(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	chain, err := middleware.Chain(middleware.ChainConfig{
		Inbox: s.store, Consumer: func(*message.Message) string { return "c" }, Logger: s.log,
		Retry: middleware.RetryConfig{Tries: 1}, Policy: middleware.RetryPolicy{Aside: true, Pauses: []time.Duration{time.Hour}},
	})
	require.NoError(t, err)

	handle := pipeline.Wrap(func(m *message.Message) ([]*message.Message, error) { return nil, failUntil(new(atomic.Bool))(m) }, chain)
	s.send("a1", "a2")

	messages := s.subscribe(s.native())
	for range 2 {
		msg := testutil.Receive(t, "a delivery", messages)
		_, err := handle(msg)
		require.NoError(t, err)
		msg.Ack()
	}

	require.Equal(t, inboxstore.Stored{Waiting: 2}, s.stored())
}

// Most of these records are answered by a summary, until more are blocked than a summary lists.
func TestB16_BacklogWaitsForAFailureInItsMiddle(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	var records []*kgo.Record
	for i := range 200 {
		records = append(records, keyed(fmt.Sprint("a", i)), keyed(fmt.Sprint("b", i)), keyed(fmt.Sprint("c", i)))
	}

	s.Produce(t, records...)

	s.run(s.native(), func(m *message.Message) error {
		if m.UUID == "a60" || m.UUID == "b180" {
			return fixture.ErrPlanned
		}
		return nil
	})

	s.awaitCommitted(600)
	require.Equal(t, inboxstore.Stored{Waiting: 140 + 20}, s.stored())
}
