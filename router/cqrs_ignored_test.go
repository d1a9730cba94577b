package router_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	"github.com/ThreeDotsLabs/watermill/message"
	builtin "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

type refund struct{}

// refunds is a service whose consumer "refunds" knows one type of message, named "Refund". Retries wait for an hour.
type refunds struct {
	*bench
	t        *testing.T
	db       *testdb.DB
	settings router.SubscriberConfig

	renamed      atomic.Bool // the handler expects another name than "Refund"
	providerDown atomic.Bool // the handler fails
	deadHooks    atomic.Int32
	offered      sync.Map // the IDs of the messages that have reached the processor
}

func newRefunds(t *testing.T, change ...func(*router.Config)) *refunds {
	s := &refunds{t: t, db: testdb.New(t), settings: router.SubscriberConfig{Ordered: router.Off}}

	defaults := func(cfg *router.Config) {
		withoutOutbox(cfg)
		cfg.Retry.Pauses = []time.Duration{time.Hour, time.Hour}
		cfg.OnDead = func(context.Context, inbox.Dead) error {
			s.deadHooks.Add(1)
			return nil
		}
	}

	s.bench = newBenchOn(t, s.db.Work, append([]func(*router.Config){defaults}, change...)...)
	return s
}

// refundMarshaler simulates a release that renames the type, without a restart.
type refundMarshaler struct {
	cqrs.JSONMarshaler
	service *refunds
}

func (refundMarshaler) Name(any) string { return "Refund" }

func (m refundMarshaler) NameFromMessage(msg *message.Message) string {
	m.service.offered.Store(msg.UUID, true)
	if m.service.renamed.Load() {
		return "FormerName"
	}
	return m.JSONMarshaler.NameFromMessage(msg)
}

func (s *refunds) handle(context.Context, *refund) error {
	if s.providerDown.Load() {
		return errPlanned
	}
	return nil
}

func (s *refunds) addCommandHandler() {
	processor, err := cqrs.NewCommandProcessorWithConfig(s.Router.Router, cqrs.CommandProcessorConfig{
		GenerateSubscribeTopic: func(cqrs.CommandProcessorGenerateSubscribeTopicParams) (string, error) { return "in", nil },
		SubscriberConstructor: func(cqrs.CommandProcessorSubscriberConstructorParams) (message.Subscriber, error) {
			return router.Configure(s.subscriber(), s.settings), nil
		},
		Marshaler: refundMarshaler{service: s},
	})
	require.NoError(s.t, err)
	require.NoError(s.t, processor.AddHandlers(cqrs.NewCommandHandler("refunds", s.handle)))
}

func (s *refunds) addEventHandler() { s.addEventHandlerTo(s.Router.Router, nil) }

func (s *refunds) addEventHandlerTo(r *message.Router, onHandle cqrs.EventProcessorOnHandleFn) {
	processor, err := cqrs.NewEventProcessorWithConfig(r, cqrs.EventProcessorConfig{
		GenerateSubscribeTopic: func(cqrs.EventProcessorGenerateSubscribeTopicParams) (string, error) { return "in", nil },
		SubscriberConstructor: func(cqrs.EventProcessorSubscriberConstructorParams) (message.Subscriber, error) {
			return router.Configure(s.subscriber(), s.settings), nil
		},
		OnHandle:          onHandle,
		AckOnUnknownEvent: true,
		Marshaler:         refundMarshaler{service: s},
	})
	require.NoError(s.t, err)
	require.NoError(s.t, processor.AddHandlers(cqrs.NewEventHandler("refunds", s.handle)))
}

func (s *refunds) addGroup() {
	processor, err := cqrs.NewEventGroupProcessorWithConfig(s.Router.Router, cqrs.EventGroupProcessorConfig{
		GenerateSubscribeTopic: func(cqrs.EventGroupProcessorGenerateSubscribeTopicParams) (string, error) { return "in", nil },
		SubscriberConstructor: func(cqrs.EventGroupProcessorSubscriberConstructorParams) (message.Subscriber, error) {
			return router.Configure(s.subscriber(), s.settings), nil
		},
		AckOnUnknownEvent: true,
		Marshaler:         refundMarshaler{service: s},
	})
	require.NoError(s.t, err)
	require.NoError(s.t, processor.AddHandlersGroup("refunds", cqrs.NewGroupEventHandler(s.handle)))
}

// addOrdinaryHandler adds a handler without cqrs, in the way that a processor does.
func (s *refunds) addOrdinaryHandler() {
	s.Router.Router.AddNoPublisherHandler("refunds", "in", router.Configure(s.subscriber(), s.settings), func(msg *message.Message) error {
		return s.handle(msg.Context(), nil)
	})
}

func namedMessage(id, name string) *message.Message {
	msg := message.NewMessage(id, []byte("{}"))
	msg.Metadata.Set("name", name)
	return msg
}

func (s *refunds) send(id, name string) {
	require.NoError(s.t, s.broker.Publish("in", namedMessage(id, name)))
}

// await waits until a message has the state, and returns its finding.
func (s *refunds) await(id, state string) (finding inbox.Finding) {
	s.t.Helper()

	testutil.EventuallyEqual(s.t, "the state of "+id, state, func() string {
		found, err := s.inbox.Find(s.t.Context(), inbox.Lookup{Consumer: "refunds", MessageID: id})
		require.NoError(s.t, err)
		if len(found) == 0 {
			return ""
		}

		finding = found[0]
		return finding.StateName()
	}, testutil.Showing(s.log.String))

	return finding
}

// awaitIgnored waits until the processor has received a message, and the inbox has no record of it.
func (s *refunds) awaitIgnored(id string) {
	s.t.Helper()

	testutil.Eventually(s.t, "the delivery of "+id, func() bool {
		_, offered := s.offered.Load(id)
		return offered
	})
	s.await(id, "")
}

// sendFailingRefund leaves the message "a" retrying, and lets later runs succeed.
func (s *refunds) sendFailingRefund() {
	s.providerDown.Store(true)
	s.send("a", "Refund")
	s.await("a", "retrying")
	s.providerDown.Store(false)
}

// retryRefund makes the retry of "a" due.
func (s *refunds) retryRefund() {
	_, err := s.inbox.RetryNow(s.t.Context(), s.await("a", "retrying").Seq)
	require.NoError(s.t, err)
}

// replay replays a dead message, and waits until its delivery has left it in the state.
func (s *refunds) replay(id, state string) {
	s.t.Helper()

	changed, err := s.inbox.ReplayDead(s.t.Context(), s.await(id, "dead").Seq)
	require.NoError(s.t, err)
	require.Equal(s.t, 1, changed.Changed)

	s.await(id, state)
}

// replayAndUpdate replays the dead message "a", and sets columns of its row before it can be delivered.
func (s *refunds) replayAndUpdate(assignments string) {
	dead := s.await("a", "dead")
	_, err := s.inbox.Pause(s.t.Context(), inbox.Pause{Name: "refunds"})
	require.NoError(s.t, err)
	s.awaitLog(s.t, "info", "consumer_paused")

	_, err = s.inbox.ReplayDead(s.t.Context(), dead.Seq)
	require.NoError(s.t, err)
	_, err = s.db.ExecContext(s.t.Context(), "UPDATE inbox_stored SET "+assignments+" WHERE message_id = 'a'")
	require.NoError(s.t, err)

	_, err = s.inbox.Resume(s.t.Context(), "refunds")
	require.NoError(s.t, err)
	s.awaitLog(s.t, "info", "consumer_pause_ended")
}

func TestB7_CQRSIgnoresAFailedMessage(t *testing.T) {
	for name, add := range map[string]func(*refunds){
		"command":     (*refunds).addCommandHandler,
		"event":       (*refunds).addEventHandler,
		"event group": (*refunds).addGroup,
	} {
		t.Run(name, func(t *testing.T) {
			s := newRefunds(t)
			add(s)
			testutil.Run(t, s)
			s.sendFailingRefund()

			s.renamed.Store(true)
			s.retryRefund()

			dead := s.await("a", "dead")
			require.Contains(t, dead.LastError, `the name "Refund" is unknown`)
			require.Contains(t, dead.LastError, "make the marshaler return the old name, and replay the message")
			s.awaitLog(t, "error", "message_dead_ignored")

			s.replay("a", "dead")
			s.renamed.Store(false)
			s.replay("a", "processed")
			require.Zero(t, s.deadHooks.Load())
		})
	}
}

func TestB7_CQRSIgnoresAFailedMessageInsideMiddlewares(t *testing.T) {
	swallow := func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			produced, err := next(msg)
			if err != nil && err.Error() != errPlanned.Error() {
				return nil, nil
			}
			return produced, err
		}
	}
	passCopy := func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) { return next(msg.CopyWithContext()) }
	}
	imitateProcessor := func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			msg.SetContext(cqrs.CtxWithOriginalMessage(msg.Context(), msg))
			return next(msg)
		}
	}

	for name, middleware := range map[string]message.HandlerMiddleware{
		"swallows the error":        swallow,
		"passes on a copy":          passCopy,
		"sets the original message": imitateProcessor,
		"Retry":                     builtin.Retry{MaxRetries: 1}.Middleware,
		"Timeout":                   builtin.Timeout(longTimeout),
	} {
		t.Run(name, func(t *testing.T) {
			s := newRefunds(t)
			s.AddMiddleware(middleware)
			s.addEventHandler()
			testutil.Run(t, s)
			s.sendFailingRefund()

			s.renamed.Store(true)
			s.retryRefund()

			require.Contains(t, s.await("a", "dead").LastError, "cqrs ignored")
			require.Zero(t, s.deadHooks.Load())
		})
	}
}

func TestB7_CQRSIgnoresAMessageThatFailedAtItsBroker(t *testing.T) {
	s := newRefunds(t, func(cfg *router.Config) {
		cfg.Retry = router.Retry{Tries: 1, Pauses: []time.Duration{time.Millisecond}, MaxAttempts: 3, Aside: router.Off}
	})
	s.addEventHandlerTo(s.Router.Router, func(cqrs.EventProcessorOnHandleParams) error {
		s.renamed.Store(true)
		return errPlanned
	})
	testutil.Run(t, s)

	s.send("a", "Refund")

	require.Contains(t, s.await("a", "dead").LastError, "cqrs ignored")
}

func TestB7_CQRSIgnoresAReplayDespiteADeadLetterTopic(t *testing.T) {
	var letters fake.Publisher
	s := newRefunds(t, func(cfg *router.Config) {
		cfg.DeadLetter = router.DeadLetter{Topic: "dead", Publisher: &letters}
		cfg.AcceptWarnings = []string{"dead_hook_skipped"}
		cfg.Retry.Pauses = nil
	})
	s.addEventHandler()
	testutil.Run(t, s)

	// An accepted message becomes dead in the inbox too.
	s.providerDown.Store(true)
	envelope := outboxstore.Envelope{Topic: "in", Message: namedMessage("a", "Refund")}
	_, err := s.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "refunds", Envelope: envelope})
	require.NoError(t, err)
	s.await("a", "dead")

	s.renamed.Store(true)
	s.replay("a", "dead")

	require.Contains(t, s.await("a", "dead").LastError, "cqrs ignored")
	require.Equal(t, []string{"a"}, letters.IDs())
}

func TestB7_CQRSIgnoresAnUnfinishedReplay(t *testing.T) {
	for name, deliver := range map[string]func(*refunds){
		"after its lease has expired": func(s *refunds) {
			s.replayAndUpdate("rejections = 1, last_error = 'the lease has expired'") // as the statement back_off_expired_leases does
		},
		"as a copy from the broker": func(s *refunds) {
			s.replayAndUpdate(fmt.Sprint("due_at = ", time.Now().Add(time.Hour).UnixMicro()))
			s.send("a", "Refund")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newRefunds(t, func(cfg *router.Config) { cfg.Retry = router.Retry{Tries: 1, MaxAttempts: 1} })
			s.addEventHandler()
			testutil.Run(t, s)

			s.providerDown.Store(true)
			s.send("a", "Refund")
			s.await("a", "dead")

			s.renamed.Store(true)
			deliver(s)

			require.Contains(t, s.await("a", "dead").LastError, "cqrs ignored")
		})
	}
}

// A message whose process has died has no failure on record. GiveUp stores an error for it, which protects its replay.
func TestB7_CQRSIgnoresTheReplayOfAnExpiredLease(t *testing.T) {
	s := newRefunds(t)
	envelope := outboxstore.Envelope{Topic: "in", Message: namedMessage("a", "Refund")}
	_, err := s.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "refunds", Envelope: envelope})
	require.NoError(t, err)

	const expireLease = "UPDATE inbox_stored SET state = 'leased', lease_owner = 'crashed', lease_token = 'token', lease_until = 1"
	_, err = s.db.ExecContext(t.Context(), expireLease)
	require.NoError(t, err)
	_, err = s.inbox.GiveUp(t.Context(), s.await("a", "running").Seq)
	require.NoError(t, err)

	s.renamed.Store(true)
	s.addEventHandler()
	testutil.Run(t, s)
	s.replay("a", "dead")

	require.Contains(t, s.await("a", "dead").LastError, "cqrs ignored")
}

func TestB7_CQRSIgnoresAReplay(t *testing.T) {
	for name, deliver := range map[string]func(*refunds){
		"from the broker": func(s *refunds) { s.send("a", "Refund") },
		"accepted": func(s *refunds) {
			envelope := outboxstore.Envelope{Topic: "in", Message: namedMessage("a", "Refund")}
			_, err := s.inbox.AcceptOwn(s.t.Context(), inboxstore.Envelope{Consumer: "refunds", Envelope: envelope})
			require.NoError(s.t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRefunds(t, func(cfg *router.Config) { cfg.Retry = router.Retry{Tries: 1, MaxAttempts: 1} })
			s.addEventHandler()
			testutil.Run(t, s)

			s.providerDown.Store(true)
			deliver(s)
			dead := s.awaitOneDead(t, inboxstore.DeadFilter{})

			s.renamed.Store(true)
			_, err := s.inbox.ReplayDead(t.Context(), dead.Seq)
			require.NoError(t, err)

			s.awaitLog(t, "error", "message_dead_ignored")
			s.awaitOneDead(t, inboxstore.DeadFilter{})
		})
	}
}

func TestB7_CQRSHandlerAddedAfterStartupKeepsAFailedMessage(t *testing.T) {
	s := newRefunds(t)
	s.AddConsumerHandler("other", "other", s.subscriber(), doNothing)
	testutil.Run(t, s)

	s.addGroup()
	require.NoError(t, s.RunHandlers(t.Context()))
	s.sendFailingRefund()

	s.renamed.Store(true)
	s.retryRefund()

	s.await("a", "dead")
}

// Watermill's router lets several goroutines add handlers.
func TestCQRSHandlersCanBeAddedConcurrently(t *testing.T) {
	const processors, handlersEach = 8, 100
	s := newRefunds(t)
	subscriber := s.subscriber()

	var adding sync.WaitGroup
	for i := range processors {
		processor, err := cqrs.NewEventProcessorWithConfig(s.Router.Router, cqrs.EventProcessorConfig{
			GenerateSubscribeTopic: func(cqrs.EventProcessorGenerateSubscribeTopicParams) (string, error) { return "in", nil },
			SubscriberConstructor: func(cqrs.EventProcessorSubscriberConstructorParams) (message.Subscriber, error) {
				return subscriber, nil
			},
			Marshaler: cqrs.JSONMarshaler{},
		})
		require.NoError(t, err)

		adding.Go(func() {
			for j := range handlersEach {
				if err := processor.AddHandlers(cqrs.NewEventHandler(fmt.Sprint(i, "-", j), s.handle)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	adding.Wait()

	require.Len(t, s.Handlers(), processors*handlersEach)
}

func TestB7_SuccessfulRetryIsNotTakenForIgnored(t *testing.T) {
	for name, add := range map[string]func(*refunds){
		"command":          (*refunds).addCommandHandler,
		"event":            (*refunds).addEventHandler,
		"event group":      (*refunds).addGroup,
		"ordinary handler": (*refunds).addOrdinaryHandler,

		"OnHandle skips the handler and replaces the context": func(s *refunds) {
			s.addEventHandlerTo(s.Router.Router, func(params cqrs.EventProcessorOnHandleParams) error {
				params.Message.SetContext(context.Background())
				return s.handle(context.Background(), nil)
			})
		},
		"another router has the logger and a cqrs handler of that name": func(s *refunds) {
			s.addOrdinaryHandler()

			other, err := message.NewRouter(message.RouterConfig{}, s.Logger())
			require.NoError(s.t, err)
			s.addEventHandlerTo(other, nil)
		},
		"another router has added that cqrs handler first": func(s *refunds) {
			other, err := message.NewRouter(message.RouterConfig{}, s.Logger())
			require.NoError(s.t, err)
			s.addEventHandlerTo(other, nil)

			s.addOrdinaryHandler()
		},
		"a processor's callback adds an ordinary handler": func(s *refunds) {
			processor, err := cqrs.NewCommandProcessorWithConfig(s.Router.Router, cqrs.CommandProcessorConfig{
				GenerateSubscribeTopic: func(cqrs.CommandProcessorGenerateSubscribeTopicParams) (string, error) { return "other", nil },
				SubscriberConstructor: func(cqrs.CommandProcessorSubscriberConstructorParams) (message.Subscriber, error) {
					s.addOrdinaryHandler()
					return s.subscriber(), nil
				},
				Marshaler: cqrs.JSONMarshaler{},
			})
			require.NoError(s.t, err)
			require.NoError(s.t, processor.AddHandlers(cqrs.NewCommandHandler("other", s.handle)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRefunds(t)
			add(s)
			testutil.Run(t, s)
			s.sendFailingRefund()

			s.retryRefund()

			s.await("a", "processed")
		})
	}
}

func TestB7_CQRSGroupIgnoresEventsThatNeverFailed(t *testing.T) {
	const unknown = "OrderPlaced"

	for name, deliver := range map[string]func(*refunds){
		"from the broker": func(s *refunds) { s.send("event", unknown) },

		"during a pause": func(s *refunds) {
			_, err := s.inbox.Pause(s.t.Context(), inbox.Pause{Name: "refunds"})
			require.NoError(s.t, err)
			s.awaitLog(s.t, "info", "consumer_paused")

			s.send("event", unknown)
			s.await("event", "paused")

			_, err = s.inbox.Resume(s.t.Context(), "refunds")
			require.NoError(s.t, err)
		},
		"behind a blocked key": func(s *refunds) {
			s.sendFailingRefund()
			s.send("event", unknown)
			s.await("event", "blocked")

			s.retryRefund()
		},
		"scheduled": func(s *refunds) {
			envelope := outboxstore.Envelope{Topic: "in", Message: namedMessage("event", unknown), DueAt: time.Now().Add(50 * time.Millisecond)}
			_, err := s.inbox.AcceptOwn(s.t.Context(), inboxstore.Envelope{Consumer: "refunds", Envelope: envelope})
			require.NoError(s.t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newRefunds(t)
			s.settings.OrderingKey = func(*message.Message) string { return "account" }
			s.addGroup()
			testutil.Run(t, s)

			deliver(s)

			s.awaitIgnored("event")
		})
	}
}

func TestB7_CQRSIgnoresTheReplayOfAnEventThatOnlyWaited(t *testing.T) {
	s := newRefunds(t)
	s.settings.OrderingKey = func(*message.Message) string { return "account" }
	s.addGroup()
	testutil.Run(t, s)

	s.sendFailingRefund()
	s.send("event", "OrderPlaced")
	_, err := s.inbox.GiveUp(t.Context(), s.await("event", "blocked").Seq)
	require.NoError(t, err)

	s.retryRefund()
	s.replay("event", "dead")

	require.Contains(t, s.await("event", "dead").LastError, "cqrs ignored")
}

// CountBeforeStart records a failure before each run, in case the process crashes.
func TestB7_CQRSIgnoresAnEventWithAnAdvanceCount(t *testing.T) {
	s := newRefunds(t, func(cfg *router.Config) { cfg.Retry.CountBeforeStart = true })
	s.addGroup()
	testutil.Run(t, s)

	s.send("event", "OrderPlaced")

	s.awaitIgnored("event")
}

// The inbox stores an error for a nacked accepted message, as after an outage, although the message has not failed.
func TestB7_CQRSIgnoresAnEventAfterAnInterruption(t *testing.T) {
	s := newRefunds(t, func(cfg *router.Config) { cfg.Accepted.MinRetry = time.Millisecond })
	var deliveries atomic.Int32
	s.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			if deliveries.Add(1) == 1 {
				msg.Nack()
				return nil, nil
			}
			return next(msg)
		}
	})
	s.addGroup()
	testutil.Run(t, s)

	envelope := outboxstore.Envelope{Topic: "in", Message: namedMessage("event", "OrderPlaced")}
	_, err := s.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "refunds", Envelope: envelope})
	require.NoError(t, err)

	s.awaitIgnored("event")
	require.EqualValues(t, 2, deliveries.Load())
}
