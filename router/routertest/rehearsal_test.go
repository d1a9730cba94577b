package routertest_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/sony/gobreaker"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var (
	errUnavailable  = errors.New("unavailable")
	oneDelayedRetry = router.Config{Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Minute}}}
)

func TestRehearsalRunsEveryPathTwiceAndSpendsNoAttempt(t *testing.T) {
	modes := map[string]router.SubscriberConfig{"transactional": {}, "leased": leasedMode, "shared": {Batch: 10}}
	for name, mode := range modes {
		t.Run(name, func(t *testing.T) {
			var runs []string
			cfg := oneDelayedRetry
			cfg.Strict = true

			s := runService(t, cfg, func(s *service) {
				s.h.Rehearse()
				failing := "retried"
				s.handle(mode, func(m *message.Message) error {
					attempt, err := middleware.Attempt(m.Context())
					if err != nil {
						return err
					}

					runs = append(runs, fmt.Sprint(m.UUID, " ", attempt))
					if m.UUID == failing {
						return errUnavailable
					}
					return s.publishToOutbox(m.Context(), watermill.NewUUID())
				})

				s.deliver("fresh", "fresh")
				require.ErrorIs(s, s.h.Deliver("orders", newOrder("retried")), errUnavailable)

				failing = ""
				require.NoError(s, s.h.Advance(time.Minute))

				envelope := outboxstore.Envelope{Topic: "orders", Message: newOrder("accepted")}
				_, err := s.h.Inbox.AcceptOwn(s.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: envelope})
				require.NoError(s, err)

				require.Empty(s, s.h.Dead())
				require.Len(s, s.h.Published("billed"), 3)
			})

			require.Empty(t, s.failures)
			require.Equal(t, []string{"fresh 1", "fresh 1", "retried 1", "retried 2", "retried 2", "accepted 1", "accepted 1"}, runs)
		})
	}
}

func TestRehearsalAppliesOnlyToLaterDeliveriesOfEveryHandler(t *testing.T) {
	var runs []string
	s := runService(t, router.Config{}, func(s *service) {
		add := func(name, topic, publishTopic string) {
			s.h.Router.AddHandler(name, topic, s.h.Subscriber, publishTopic, nil, func(m *message.Message) ([]*message.Message, error) {
				runs = append(runs, name)
				return []*message.Message{newOrder(watermill.NewUUID())}, s.book(m)
			})
		}
		add("billing", "orders", "billed")
		add("mail", "orders", "mailed")
		add("shipping", "billed", "shipped")

		s.deliver("1")
		s.exec(`DELETE FROM ledger`)
		s.h.Rehearse()
		s.deliver("2")

		require.Equal(s, 3, s.ledgerRows())
	})

	require.Empty(t, s.failures)
	require.Equal(t, []string{"billing", "mail", "shipping", "billing", "billing", "mail", "mail", "shipping", "shipping"}, runs)
}

func TestSecondRunGetsTheDeliveredMessageAndAloneRunsItsCallbacks(t *testing.T) {
	var payloads []string
	callbacks := 0

	s := runService(t, router.Config{}, func(s *service) {
		s.h.Rehearse()
		s.around(func(m *message.Message, next func() error) error {
			m.Payload = append(m.Payload, " decoded"...)
			return next()
		})
		s.handle(router.SubscriberConfig{}, func(m *message.Message) error {
			payloads = append(payloads, string(m.Payload)+m.Metadata.Get("changed"))
			m.Metadata.Set("changed", "yes")
			m.Ack()
			return errors.Join(s.book(m), uow.AfterCommit(m.Context(), func() { callbacks++ }))
		})

		s.deliver("1")
		require.Equal(s, 1, s.ledgerRows())
	})

	require.Empty(t, s.failures)
	require.Equal(t, []string{"1 decoded", "1 decoded"}, payloads)
	require.Equal(t, 1, callbacks)
}

func TestNoMiddlewareSeesTheInterruption(t *testing.T) {
	var lock sync.Mutex
	poisonQueue := func(s *service) message.HandlerMiddleware {
		poison, err := wm.PoisonQueue(s.h.Publisher, "poison")
		require.NoError(s, err)
		return poison
	}

	setUps := map[string]func(*service){
		"Retry":       func(s *service) { s.h.Router.AddMiddleware(wm.Retry{MaxRetries: 3}.Middleware) },
		"Recoverer":   func(s *service) { s.h.Router.AddMiddleware(wm.Recoverer) },
		"Timeout":     func(s *service) { s.h.Router.AddMiddleware(wm.Timeout(time.Minute)) },
		"InstantAck":  func(s *service) { s.h.Router.AddMiddleware(wm.InstantAck) },
		"Throttle":    func(s *service) { s.h.Router.AddMiddleware(wm.NewThrottle(1000, time.Second).Middleware) },
		"PoisonQueue": func(s *service) { s.h.Router.AddMiddleware(poisonQueue(s), wm.Recoverer) },
		"lock": func(s *service) {
			s.around(func(_ *message.Message, next func() error) error {
				lock.Lock()
				defer lock.Unlock()
				return next()
			})
		},
		"goroutine": func(s *service) {
			s.around(func(_ *message.Message, next func() error) error {
				result := make(chan error)
				go func() { result <- next() }()
				return <-result
			})
		},
		"cache of successes": func(s *service) {
			done := false
			s.around(func(_ *message.Message, next func() error) error {
				if done {
					return nil
				}
				err := next()
				done = err == nil
				return err
			})
		},
	}

	for name, setUp := range setUps {
		t.Run(name, func(t *testing.T) {
			var results []error
			runs := 0

			s := runService(t, router.Config{}, func(s *service) {
				s.h.Rehearse()
				setUp(s)
				s.around(func(_ *message.Message, next func() error) error {
					err := next()
					results = append(results, err)
					return err
				})
				s.handle(router.SubscriberConfig{}, func(m *message.Message) error {
					runs++
					return s.book(m)
				})

				s.deliver("1")
				require.Equal(s, 1, s.ledgerRows())
				require.Empty(s, s.h.Published("poison"))
			})

			require.Empty(t, s.failures)
			require.Equal(t, []error{nil}, results)
			require.Equal(t, 2, runs)
		})
	}
}

func TestHalfOpenCircuitBreakerCloses(t *testing.T) {
	var state gobreaker.State
	runs := 0

	s := runService(t, oneDelayedRetry, func(s *service) {
		s.h.Rehearse()
		s.h.Router.AddMiddleware(wm.NewCircuitBreaker(gobreaker.Settings{
			Timeout:       time.Nanosecond,
			ReadyToTrip:   func(gobreaker.Counts) bool { return true },
			OnStateChange: func(_ string, _, to gobreaker.State) { state = to },
		}).Middleware)
		s.handle(router.SubscriberConfig{}, func(m *message.Message) error {
			runs++
			if runs == 1 {
				return errUnavailable
			}
			return s.book(m)
		})

		require.ErrorIs(s, s.h.Deliver("orders", newOrder("1")), errUnavailable)
		require.Equal(s, gobreaker.StateOpen, state)
		require.NoError(s, s.h.Advance(time.Minute))
		require.Equal(s, 1, s.ledgerRows())
	})

	require.Empty(t, s.failures)
	require.Equal(t, gobreaker.StateClosed, state)
	require.Equal(t, 3, runs)
	require.Equal(t, 1, s.countNotes(`repeats handler "billing" without its middlewares`))
}

func TestRehearsalLeavesFailuresAsTheyAre(t *testing.T) {
	tests := map[string]struct {
		handle func(*service, *message.Message) error
		want   string
	}{
		"panic": {
			handle: func(*service, *message.Message) error { panic("broken") },
			want:   "broken",
		},
		"rollback by the handler": {
			handle: func(_ *service, m *message.Message) error {
				tx, err := uow.Tx[*sql.Tx](m.Context())
				if err != nil {
					return err
				}
				return tx.Rollback()
			},
			want: "rolled back",
		},
	}

	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			s := runService(t, oneDelayedRetry, func(s *service) {
				s.h.Rehearse()
				s.handle(router.SubscriberConfig{}, func(m *message.Message) error { return test.handle(s, m) })

				require.ErrorContains(s, s.h.Deliver("orders", newOrder("1")), test.want)
				require.Zero(s, s.ledgerRows())
			})

			require.Empty(t, s.failures)
		})
	}
}

func TestRehearsalPassesOnFatalInAHandler(t *testing.T) {
	runs := 0
	s := runService(t, router.Config{}, func(s *service) {
		s.h.Rehearse()
		s.handle(router.SubscriberConfig{}, func(*message.Message) error {
			runs++
			s.Fatalf("stop")
			return nil
		})
		s.deliver("1")
	})

	require.Contains(t, s.failureText(), "the test failed in")
	require.Equal(t, 1, runs)
}

func TestRehearsalLogsOnceWhatItSkips(t *testing.T) {
	setUps := map[string]func(*service){
		"because it has no inbox": func(s *service) {
			s.handle(router.SubscriberConfig{EnableInbox: router.Off}, s.book)
		},
		"skips the dead hook": func(s *service) {
			hook := func(context.Context, inbox.Dead) error { return nil }
			s.handle(router.SubscriberConfig{OnDead: hook}, s.book)
		},
		"as in a batch": func(s *service) {
			bookAll := func(_ context.Context, batch []*message.Message) (_ []*message.Message, err error) {
				for _, m := range batch {
					err = errors.Join(err, s.book(m))
				}
				return nil, err
			}
			s.h.Router.AddBatchHandler("billing", "orders", s.h.Subscriber, router.BatchConfig{}, bookAll)
		},
	}

	for note, setUp := range setUps {
		t.Run(note, func(t *testing.T) {
			s := runService(t, router.Config{}, func(s *service) {
				s.h.Rehearse()
				setUp(s)
				s.deliver("1", "2")
				s.deliver("3", "4")
				s.deliver("5")
				require.Equal(s, 5, s.ledgerRows())
			})

			require.Empty(t, s.failures)
			require.Equal(t, 1, s.countNotes(note))
		})
	}
}

func TestRehearsalRejectsAPoolOfOne(t *testing.T) {
	const want = "the pool allows 1 connection, but Rehearse needs a second one"

	limitedBefore := runService(t, router.Config{}, func(s *service) {
		s.h.DB.SetMaxOpenConns(1)
		s.h.Rehearse()
	})
	require.Contains(t, limitedBefore.failureText(), want)

	limitedAfter := runService(t, router.Config{}, func(s *service) {
		s.h.Rehearse()
		s.h.DB.SetMaxOpenConns(1)
		s.handle(router.SubscriberConfig{}, s.book)
		s.deliver("1")
	})
	require.Contains(t, limitedAfter.failureText(), want)
}
