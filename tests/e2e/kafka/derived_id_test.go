//go:build extended

package kafka_test

import (
	"cmp"
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

// foreign returns a record without a Watermill ID.
func foreign(eventID string) *kgo.Record {
	return &kgo.Record{Key: []byte("k"), Value: []byte("pay"), Headers: []kgo.RecordHeader{{Key: "ce_id", Value: []byte(eventID)}}}
}

func fallbackID(m *message.Message) string { return cmp.Or(m.UUID, m.Metadata["ce_id"]) }

func withID(s message.Subscriber, id func(*message.Message) string) message.Subscriber {
	return router.Configure(s, router.SubscriberConfig{MessageID: id})
}

// runChain is like [service.run], on Watermill's router.
func (s *service) runChain(subscriber message.Subscriber, id func(*message.Message) string) (stop func()) {
	chain, err := middleware.Chain(middleware.ChainConfig{Inbox: s.store, MessageID: id, Logger: s.log})
	require.NoError(s.t, err)
	r, err := message.NewRouter(message.RouterConfig{}, s.log)
	require.NoError(s.t, err)

	r.AddConsumerHandler("c", s.Name, subscriber, s.recording(succeed)).AddMiddleware(chain...)
	stopRouter := testutil.Run(s.t, r)

	return func() {
		stopRouter()
		require.NoError(s.t, subscriber.Close())
	}
}

func TestB16_FallbackIDSurvivesTheSwitch(t *testing.T) {
	t.Parallel()

	type replica func(*service, message.Subscriber) (stop func())
	routerWith := func(id func(*message.Message) string) replica {
		return func(s *service, subscriber message.Subscriber) func() { return s.run(withID(subscriber, id), succeed) }
	}
	for name, run := range map[string]replica{
		"fallback":     routerWith(fallbackID),
		"CloudEventID": routerWith(middleware.CloudEventID),
		"prefix":       routerWith(func(m *message.Message) string { return "acme:" + fallbackID(m) }),
		"Chain":        func(s *service, subscriber message.Subscriber) func() { return s.runChain(subscriber, fallbackID) },
		"from a decorator": func(s *service, subscriber message.Subscriber) func() {
			return s.start(router.Config{Strict: true}, func(r *router.Router) {
				r.AddSubscriberDecorators(message.MessageTransformSubscriberDecorator(func(m *message.Message) { m.Metadata["id"] = m.Metadata["ce_id"] }))
				id := func(m *message.Message) string { return m.Metadata["ce_id"] + ":" + cmp.Or(m.UUID, m.Metadata["id"]) }
				r.AddConsumerHandler("c", s.Name, withID(subscriber, id), s.recording(succeed))
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			s := newService(t, kafkatest.New(t, 1))

			// Each replica gets a duplicate of the previous replica's event, and a new event.
			for i, subscriber := range []func() message.Subscriber{s.watermill, s.native, s.watermill} {
				s.Produce(t, foreign(strconv.Itoa(i)), foreign(strconv.Itoa(i+1)))
				stop := run(s, subscriber())
				s.awaitCommitted(int64(2*i + 2))
				stop()
				require.Len(t, s.awaitProcessed(0), i+2)
			}
		})
	}
}

func TestB16_RandomFallbackIDIsReplaced(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	s.Produce(t, foreign("1"))

	for range 2 {
		stop := s.run(withID(s.native(), func(m *message.Message) string { return cmp.Or(m.UUID, watermill.NewULID()) }), succeed)
		s.awaitCommitted(1)
		stop()
		s.commit(0)
	}

	require.Len(t, s.awaitProcessed(0), 1)
}

func TestB16_ConstantFallbackIDIsReplaced(t *testing.T) {
	t.Parallel()

	for name, fallback := range map[string]func(*message.Message) string{
		"topic": func(m *message.Message) string { return message.SubscribeTopicFromCtx(m.Context()) },
		"partition": func(m *message.Message) string {
			partition, _ := kafka.MessagePartitionFromCtx(m.Context())
			return strconv.Itoa(int(partition))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newService(t, kafkatest.New(t, 1))
			s.Produce(t, foreign("1"), foreign("2"))
			s.run(withID(s.native(), func(m *message.Message) string { return cmp.Or(m.UUID, fallback(m)+"/"+m.Metadata["missing"]) }), succeed)
			s.awaitCommitted(2)
			require.Len(t, s.awaitProcessed(0), 2)
		})
	}
}

// The same function and records mean one event if the header is an event's ID, and two if it is a tenant's.
func TestB16_AmbiguousIDIsReported(t *testing.T) {
	t.Parallel()

	id := func(m *message.Message) string { return m.Metadata["ce_id"] + m.UUID }
	start := func(t *testing.T, strict bool) (*service, func()) {
		t.Parallel()
		s := newService(t, kafkatest.New(t, 1))
		s.Produce(t, foreign("1"), foreign("1"))
		subscriber := withID(s.native(), id)
		return s, s.start(router.Config{Strict: strict}, func(r *router.Router) { r.AddConsumerHandler("c", s.Name, subscriber, s.recording(succeed)) })
	}

	t.Run("warning", func(t *testing.T) {
		s, _ := start(t, false)
		s.awaitProcessed(2)
		require.Equal(t, 1, s.log.Count("error", "kafka_id_ambiguous"), s.log)
	})

	t.Run("Chain", func(t *testing.T) {
		t.Parallel()
		s := newService(t, kafkatest.New(t, 1))
		s.Produce(t, foreign("1"))
		defer s.runChain(s.native(), id)()
		s.awaitProcessed(1)
		require.Equal(t, 1, s.log.Count("error", "kafka_id_ambiguous"), s.log)
	})

	t.Run("Strict", func(t *testing.T) {
		s, stop := start(t, true)
		s.awaitStored(inboxstore.Stored{Dead: 2})
		stop()
		s.commit(0)
		stop = s.run(withID(s.native(), id), succeed)
		s.awaitCommitted(2)

		stop()
		require.Equal(t, inboxstore.Stored{Dead: 2}, s.stored())
		require.Empty(t, s.awaitProcessed(0))

		s.run(withID(s.watermill(), fallbackID), succeed)
		dead, err := s.store.ListDead(t.Context(), inboxstore.DeadFilter{Consumer: "c"})
		require.NoError(t, err)

		for _, d := range dead {
			require.Contains(t, d.LastError, "kafka_id_ambiguous")
			_, err = s.store.ReplayDead(t.Context(), d.Seq)
			require.NoError(t, err)
		}

		s.awaitStored(inboxstore.Stored{})
		require.Len(t, s.awaitProcessed(0), 1)
	})
}

// Under Strict, an ambiguous record has no message ID, so a pause must not store or skip it under one.
func TestB16_AmbiguousIDSurvivesAPause(t *testing.T) {
	t.Parallel()

	id := func(m *message.Message) string { return m.Metadata["ce_id"] + m.UUID }
	for name, strict := range map[string]bool{"warning": false, "Strict": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			s := newService(t, kafkatest.New(t, 1))

			// A paused subscriber delivers nothing, so each replica is paused after its first delivery has begun.
			startAndPause := func() (stop func()) {
				paused := make(chan error, 1)
				pause := sync.OnceFunc(func() {
					_, err := s.store.Pause(t.Context(), inbox.Pause{Name: "c"})
					paused <- err
				})

				stop = s.start(router.Config{Strict: strict}, func(r *router.Router) {
					r.AddSubscriberDecorators(message.MessageTransformSubscriberDecorator(func(*message.Message) { pause() }))
					r.AddConsumerHandler("c", s.Name, withID(s.native(), id), s.recording(succeed))
				})

				require.NoError(t, testutil.Receive(t, "the pause", paused))
				return stop
			}

			resume := func() {
				_, err := s.store.Resume(t.Context(), "c")
				require.NoError(t, err)
			}

			requireUntouched := func(records int64) {
				s.awaitLag(records)
				require.Empty(t, s.awaitProcessed(0))
				require.Zero(t, s.stored())
			}

			s.Produce(t, foreign("1"), foreign("1"))
			stop := startAndPause()
			requireUntouched(2)

			stop()
			require.LessOrEqual(t, s.Committed(t, s.Name), int64(0))

			resume()
			startAndPause()
			s.Produce(t, foreign("1"))
			requireUntouched(3)

			resume()
			s.awaitCommitted(3)

			if strict {
				require.Equal(t, inboxstore.Stored{Dead: 3}, s.stored())
				require.Empty(t, s.awaitProcessed(0))
				return
			}

			require.Zero(t, s.stored())
			processed := s.awaitProcessed(3)
			require.Len(t, processed, 3)

			for offset, uuid := range processed {
				require.Contains(t, uuid, "/0/"+strconv.Itoa(offset)+"/")
			}

			require.Equal(t, 1, s.log.Count("error", "kafka_id_ambiguous"), s.log)
		})
	}
}

func TestB16_DerivedIDsAreReportedAfterASwitch(t *testing.T) {
	t.Parallel()

	fillIn := func(m *message.Message) { m.UUID = fallbackID(m) }
	for name, c := range map[string]struct {
		first    func(*service) message.Subscriber
		id       func(*message.Message) string
		warnings int
	}{
		"switch":                  {first: (*service).watermill, warnings: 1},
		"restart":                 {first: (*service).native},
		"switch with a fallback":  {first: (*service).watermill, id: fallbackID},
		"switch with an event ID": {first: (*service).watermill, id: middleware.CloudEventID},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			s := newService(t, kafkatest.NewFake(t, 1))
			for i, subscriber := range []func(*service) message.Subscriber{c.first, (*service).native} {
				s.Produce(t, foreign(strconv.Itoa(2*i)), foreign(strconv.Itoa(2*i+1)))
				stop := s.start(router.Config{}, func(r *router.Router) {
					r.AddSubscriberDecorators(message.MessageTransformSubscriberDecorator(fillIn))
					r.AddConsumerHandler("c", s.Name, withID(subscriber(s), c.id), s.recording(succeed))
				})

				s.awaitCommitted(int64(2*i + 2))
				stop()
			}

			require.Equal(t, c.warnings, s.log.Count("error", "kafka_ids_changed"), s.log)
		})
	}
}

func TestB16_SwitchIsReportedOnceDespiteRestarts(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.NewFake(t, 1))
	for i, step := range []struct {
		subscriber func() message.Subscriber
		record     *kgo.Record
		warnings   int
	}{{s.watermill, keyed("a"), 0}, {s.native, keyed("b"), 0}, {s.native, foreign("1"), 1}, {s.native, foreign("2"), 1}} {
		s.Produce(t, step.record)
		stop := s.run(step.subscriber(), succeed)
		s.awaitCommitted(int64(i + 1))
		stop()
		require.Equal(t, step.warnings, s.log.Count("error", "kafka_ids_changed"), s.log)
	}
}

// A middleware that fills in an empty ID changes it too. The replay of its dead letter must still find the processed
// message with that ID.
func TestB16_FilledInIDDoesNotBlockItsPartition(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	var hooks atomic.Int32

	onDead := func(context.Context, inbox.Dead) error { hooks.Add(1); return nil }
	run := func(id func(*message.Message) string) (stop func()) {
		return s.start(router.Config{OnDead: onDead}, func(r *router.Router) {
			r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
				return func(m *message.Message) ([]*message.Message, error) {
					m.UUID = fallbackID(m)
					return next(m)
				}
			})

			r.AddConsumerHandler("c", s.Name, withID(s.watermill(), id), s.recording(succeed))
		})
	}

	// The first record is processed. Its duplicate reaches a service without the matching MessageID.
	for i, id := range []func(*message.Message) string{fallbackID, nil} {
		s.Produce(t, foreign("1"))
		stop := run(id)
		s.awaitCommitted(int64(i + 1))
		stop()
	}

	dead, err := s.store.ListDead(t.Context(), inboxstore.DeadFilter{Consumer: "c"})
	require.NoError(t, err)
	require.Len(t, dead, 1)
	require.Contains(t, dead[0].LastError, "a message must keep its ID")

	_, err = s.store.ReplayDead(t.Context(), dead[0].Seq)
	require.NoError(t, err)
	run(fallbackID)

	s.awaitStored(inboxstore.Stored{})
	require.Equal(t, []string{"1"}, s.awaitProcessed(1))
	require.Zero(t, hooks.Load(), "the hook would compensate for the processed message")
}

func TestB16_StoredMessagesKeepTheirFallbackIDsAfterARollback(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	run := func(subscriber message.Subscriber, result error) (stop func()) {
		return s.start(router.Config{Strict: true}, func(r *router.Router) {
			r.AddSubscriberDecorators(message.MessageTransformSubscriberDecorator(func(m *message.Message) { m.Metadata["id"] = m.Metadata["ce_id"] }))
			id := func(m *message.Message) string { return cmp.Or(m.UUID, m.Metadata["id"]) }
			r.AddConsumerHandler("c", s.Name, withID(subscriber, id), s.recording(func(*message.Message) error { return result }))
		})
	}

	s.Produce(t, foreign("1"), foreign("2"))
	stop := run(s.native(), fixture.ErrPlanned)
	s.awaitCommitted(2)
	stop()
	run(s.watermill(), nil)
	s.retryNow()
	s.awaitStored(inboxstore.Stored{})
	s.Produce(t, foreign("1"), foreign("2"))

	s.awaitCommitted(4)
	require.Len(t, s.awaitProcessed(0), 2)
}
