//go:build extended

package amqp_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// runRouter runs a router on a private SQLite database until the test ends.
func runRouter(t *testing.T, add func(*router.Router)) *testlog.Logger {
	return runRouterOn(t, inboxstore.New(testdb.New(t).Work), add)
}

func runRouterOn(t *testing.T, store *inboxstore.Store, add func(*router.Router)) *testlog.Logger {
	log := testlog.New()
	r, err := router.New(router.Config{
		Inbox: store, Accepted: inboxstore.SubscriberConfig{Poll: 10 * time.Millisecond},
		Retry: router.Retry{Tries: 1, Pauses: []time.Duration{10 * time.Millisecond}, MaxAttempts: -1},

		AcceptWarnings: []string{"database_can_lose_messages"}, // the PostgreSQL server does not flush its commits
	}, log)
	require.NoError(t, err)

	add(r)
	running, err := testutil.Start(t.Context(), r)
	require.NoError(t, err)
	t.Cleanup(func() {
		testutil.Receive(t, "the router's end", running.Ended(), promptly)
		require.NoError(t, running.Wait())
	})

	return log
}

// anyCommand makes every message a command without fields.
type anyCommand struct{ cqrs.JSONMarshaler }

func (anyCommand) Name(any) string                         { return "command" }
func (anyCommand) NameFromMessage(*message.Message) string { return "command" }
func (anyCommand) Unmarshal(*message.Message, any) error   { return nil }

func addCommandHandler(t *testing.T, r *router.Router, topic string, s message.Subscriber, handle message.NoPublishHandlerFunc) {
	processor, err := cqrs.NewCommandProcessorWithConfig(r.Router, cqrs.CommandProcessorConfig{
		GenerateSubscribeTopic: func(cqrs.CommandProcessorGenerateSubscribeTopicParams) (string, error) { return topic, nil },
		SubscriberConstructor:  func(cqrs.CommandProcessorSubscriberConstructorParams) (message.Subscriber, error) { return s, nil },
		Marshaler:              anyCommand{},
	})
	require.NoError(t, err)
	require.NoError(t, processor.AddHandlers(cqrs.NewCommandHandler("billing", func(ctx context.Context, _ *struct{}) error {
		return handle(cqrs.OriginalMessageFromCtx(ctx))
	})))
}

func TestB15_FailuresKeepTheOrderOfEachKey(t *testing.T) {
	for name, cfg := range map[string]router.SubscriberConfig{
		"stored":        {},
		"held":          {Retry: router.Retry{Aside: router.Off}},
		"nacked":        {Retry: router.Retry{Aside: router.Off}, Ordered: router.On},
		"leased":        {Mode: router.Leased},
		"shared":        {Batch: 4},
		"batch handler": {},
		"wrapped":       {},
		"cqrs":          {},
	} {
		t.Run(name, func(t *testing.T) {
			q := newKeyedQueue(t, nil)
			keys := []string{"a", "b", "c", "d"}
			q.cfg.InFlight = 8
			cfg.OrderingKey = keyOfID

			for _, key := range keys {
				q.publish(series(key, 6)...)
			}

			var (
				mu     sync.Mutex
				failed = map[string]bool{}
				ran    = map[string][]string{}
			)

			handle := func(msg *message.Message) error {
				mu.Lock()
				defer mu.Unlock()

				key := keyOfID(msg)
				ran[key] = append(ran[key], msg.UUID)

				switch {
				case msg.UUID == "a3":
					return middleware.Permanent(errors.New("invalid"))
				case strings.ContainsAny(msg.UUID, "14") && !failed[msg.UUID]:
					failed[msg.UUID] = true
					if name == "nacked" {
						return fmt.Errorf("busy: %w", inbox.ErrInFlight)
					}
					return errors.New("unavailable")
				}

				return nil
			}

			log := runRouter(t, func(r *router.Router) {
				var s message.Subscriber = newSubscriber(t, q.cfg)
				if name == "wrapped" {
					s, _ = message.MessageTransformSubscriberDecorator(func(*message.Message) {})(s)
				}

				s = router.Configure(s, cfg)
				if name == "cqrs" {
					addCommandHandler(t, r, q.name, s, handle)
					return
				}

				if name != "batch handler" {
					r.AddConsumerHandler("billing", q.name, s, handle)
					return
				}

				r.AddBatchHandler("billing", q.name, s, router.BatchConfig{MaxMessages: 4}, func(_ context.Context, all []*message.Message) ([]*message.Message, error) {
					errs := middleware.BatchError{}
					for i, msg := range all {
						if err := handle(msg); err != nil {
							errs[i] = err
						}
					}

					if len(errs) > 0 {
						return nil, errs
					}

					return nil, nil
				})
			})

			testutil.EventuallyNoError(t, "the last message of every key", func() error {
				mu.Lock()
				defer mu.Unlock()
				if slices.ContainsFunc(keys, func(key string) bool { return !slices.Contains(ran[key], key+"5") }) {
					return fmt.Errorf("the handler has run for %v", ran)
				}
				return nil
			}, promptly)

			mu.Lock()
			defer mu.Unlock()

			for _, key := range keys { // a message can run repeatedly, but not after its successor
				require.Equal(t, series(key, 6), slices.Compact(slices.Clone(ran[key])))
			}

			require.True(t, log.Has("info", "Handler plan", "by_key"), log)
			require.False(t, log.Has("info", "WARNING") || log.Has("error", "WARNING"), log)
		})
	}
}

func TestB15_CompetingReplicasHandleEachMessageOnce(t *testing.T) {
	q := newKeyedQueue(t, nil)
	store := inboxstore.New(testdb.New(t).Work)
	ids := series("a", 40)

	var failed sync.Map
	handled := make(chan string, 2*len(ids))
	for range 2 {
		runRouterOn(t, store, func(r *router.Router) {
			s := router.Configure(newSubscriber(t, q.cfg), router.SubscriberConfig{OrderingKey: keyOfID})
			r.AddConsumerHandler("billing", q.name, s, func(msg *message.Message) error {
				if _, before := failed.LoadOrStore(msg.UUID, true); !before && strings.HasSuffix(msg.UUID, "7") {
					return errors.New("unavailable")
				}
				handled <- msg.UUID
				return nil
			})
		})
	}

	q.publish(ids...)
	var got []string
	for range ids {
		got = append(got, testutil.Receive(t, "a handled message", handled, promptly))
	}

	require.ElementsMatch(t, ids, got)
}

// A dead message stays dead if its ack is lost. A corrected message with its ID is still handled.
func TestB15_RedeliveredDeadMessageRunsOnlyIfChanged(t *testing.T) {
	q := newKeyedQueue(t, nil)
	proxy := q.useProxy()

	ran := make(chan string, 8)
	result := make(chan error, 1)

	// One handler waits in its transaction while another commits, which SQLite does not allow.
	store := inboxstore.New(uow.New(uow.SQLX(fixture.NewPostgres(t)), dialect.Postgres))
	runRouterOn(t, store, func(r *router.Router) {
		s := router.Configure(newSubscriber(t, q.cfg), router.SubscriberConfig{OrderingKey: keyOfID})
		r.AddConsumerHandler("billing", q.name, s, func(msg *message.Message) error {
			ran <- string(msg.Payload)
			if string(msg.Payload) != "a0" {
				return nil
			}

			select {
			case err := <-result:
				return err
			case <-t.Context().Done():
				return nil
			}
		})
	})

	q.publish("a0", "a1")
	require.NoError(t, q.channel.Publish("", q.name, true, false, amqp.Publishing{MessageId: "a0", Body: []byte("corrected")}))
	q.publish("b0")
	first := testutil.Receive(t, "the first message of one key", ran, promptly)
	second := testutil.Receive(t, "the first message of the other key", ran, promptly)
	require.ElementsMatch(t, []string{"a0", "b0"}, []string{first, second})

	proxy.Cut()
	testutil.EventuallyNoError(t, "the requeued messages", func() error {
		if got := ready(t, q.channel, q.name); got < 3 {
			return fmt.Errorf("got %d, want at least 3", got)
		}
		return nil
	}, promptly)

	proxy.Restore(t)
	q.awaitReady(0)
	result <- middleware.Permanent(errors.New("invalid"))
	require.Equal(t, "a1", testutil.Receive(t, "the next message of the key", ran, promptly))
	require.Equal(t, "corrected", testutil.Receive(t, "the corrected message", ran, promptly))
}

func TestB15_KeyFromADecoratorIsRetriedFromTheInboxUnlessAccepted(t *testing.T) {
	const event = "ordering_key_changed"

	// firstResult returns the result of the broker's delivery, once the handler has run.
	firstResult := func(t *testing.T, accepted ...string) (*testlog.Logger, error) {
		q := newKeyedQueue(t, nil)
		q.publish("a0")

		results := make(chan error, 2)
		record := func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				produced, err := next(msg)
				results <- err
				return produced, err
			}
		}

		handled := make(chan struct{})
		log := runRouter(t, func(r *router.Router) {
			r.AddSubscriberDecorators(message.MessageTransformSubscriberDecorator(func(msg *message.Message) { msg.Metadata.Set("key", "a") }))
			r.AddMiddleware(record)

			cfg := router.SubscriberConfig{
				OrderingKey:    func(msg *message.Message) string { return msg.Metadata.Get("key") },
				AcceptWarnings: accepted,
			}
			r.AddConsumerHandler("billing", q.name, router.Configure(newSubscriber(t, q.cfg), cfg), func(*message.Message) error {
				handled <- struct{}{}
				return nil
			})
		})

		testutil.Receive(t, "the handler's call", handled, promptly)
		return log, testutil.Receive(t, "the first result", results, promptly)
	}

	t.Run("default", func(t *testing.T) {
		log, err := firstResult(t)
		require.ErrorContains(t, err, event)
		require.True(t, log.Has("error", "WARNING: ordering key changed"), log)
	})

	t.Run("accepted", func(t *testing.T) {
		_, err := firstResult(t, event)
		require.NoError(t, err)
	})
}
