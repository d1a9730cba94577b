package routertest_test

import (
	"database/sql/driver"
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"
	"modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestRehearsalNamesEachMistakeOnceAndAcceptsItsExemption(t *testing.T) {
	handler := routertest.Exemptions{Handlers: []string{"billing"}}
	table := routertest.Exemptions{Tables: []string{"LEDGER"}}
	topic := routertest.Exemptions{Topics: []string{"billed"}}

	tests := map[string]struct {
		setUp     func(*service)
		problem   string
		hint      string
		exemption routertest.Exemptions
	}{
		"repeated insert": {
			setUp:     func(s *service) { s.handle(leasedMode, s.book) },
			problem:   "a retry changes the table ledger again",
			hint:      `Tables: []string{"ledger"}`,
			exemption: table,
		},
		"repeated update": {
			setUp: func(s *service) {
				s.exec(`INSERT INTO ledger VALUES ('a', 0)`)
				s.handle(leasedMode, func(m *message.Message) error {
					_, err := s.db.ExecContext(m.Context(), `UPDATE ledger SET cents = cents + 1`)
					return err
				})
			},
			problem:   "a retry changes ledger.cents again",
			hint:      `Columns: []string{"ledger.cents"}`,
			exemption: routertest.Exemptions{Columns: []string{"main.Ledger.Cents"}},
		},
		"repeated swap between rows": {
			setUp: func(s *service) {
				s.exec(`INSERT INTO ledger VALUES ('a', 0), ('b', 1)`)
				s.handle(leasedMode, func(m *message.Message) error {
					_, err := s.db.ExecContext(m.Context(), `UPDATE ledger SET cents = 1 - cents`)
					return err
				})
			},
			problem:   "a retry changes the table ledger again",
			hint:      `Tables: []string{"ledger"}`,
			exemption: table,
		},
		"omitted write": {
			setUp:     func(s *service) { s.handle(router.SubscriberConfig{}, onlyOnce(s.book)) },
			problem:   "a retry omits the write to the table ledger",
			hint:      `Tables: []string{"ledger"}`,
			exemption: table,
		},
		"one of two rows omitted": {
			setUp: func(s *service) {
				bookFee := onlyOnce(s.book)
				s.handle(router.SubscriberConfig{}, func(m *message.Message) error { return errors.Join(bookFee(m), s.book(m)) })
			},
			problem:   "a retry omits the write to the table ledger",
			hint:      `Tables: []string{"ledger"}`,
			exemption: table,
		},
		"output of a middleware": {
			setUp:     (*service).addMiddlewareWithOutput,
			problem:   `a middleware returns a message for topic "billed" after the commit`,
			hint:      `Topics: []string{"billed"}`,
			exemption: topic,
		},
		"success recorded in a deferred function": {
			setUp: func(s *service) {
				done := map[string]bool{}
				s.around(func(m *message.Message, next func() error) (err error) {
					if done[m.UUID] {
						return nil
					}
					defer func() { done[m.UUID] = err == nil }()
					return next()
				})
				s.handle(router.SubscriberConfig{}, s.book)
			},
			problem:   "a middleware acks the retry without calling the handler",
			hint:      "runs deferred functions with a nil error",
			exemption: handler,
		},
		"omitted output of a leased handler": {
			setUp: func(s *service) {
				s.handle(leasedMode, onlyOnce(func(m *message.Message) error { return s.publishToOutbox(m.Context(), m.UUID) }))
			},
			problem:   `a retry omits a message for topic "billed"`,
			hint:      "from memory into the transaction, and leave duplicates to the inbox.\nIf this is intended, pass routertest.Exemptions{Topics:",
			exemption: topic,
		},
		"separately committed output": {
			setUp: func(s *service) {
				publisher := s.h.Outbox.Publisher(outboxstore.PublisherConfig{AutoCommit: true})
				s.around(func(m *message.Message, next func() error) error {
					event := message.NewMessageWithContext(uow.Detach(m.Context()), watermill.NewUUID(), nil)
					return errors.Join(publisher.Publish("billed", event), next())
				})
				s.handle(router.SubscriberConfig{}, s.book)
			},
			problem:   `a retry commits another outbox message for topic "billed"`,
			hint:      `Topics: []string{"billed"}`,
			exemption: topic,
		},
		"direct publish": {
			setUp: func(s *service) {
				s.handle(router.SubscriberConfig{}, func(*message.Message) error {
					return s.h.Publisher.Publish("billed", newOrder(watermill.NewUUID()))
				})
			},
			problem:   `a retry publishes directly to topic "billed", under a new ID`,
			hint:      `Topics: []string{"billed"}`,
			exemption: topic,
		},
		"publish after the commit": {
			setUp: func(s *service) {
				s.handle(router.SubscriberConfig{}, func(m *message.Message) error {
					return uow.AfterCommit(m.Context(), func() { _ = s.h.Publisher.Publish("billed", newOrder(m.UUID)) })
				})
			},
			problem:   `it publishes directly to topic "billed" after the commit`,
			hint:      `Topics: []string{"billed"}`,
			exemption: topic,
		},
		"deduplicating middleware": {
			setUp: func(s *service) {
				seen := map[string]bool{}
				s.around(func(m *message.Message, next func() error) error {
					if seen[m.UUID] {
						return nil
					}
					seen[m.UUID] = true
					return next()
				})
				s.handle(router.SubscriberConfig{}, s.book)
			},
			problem:   "a middleware acks the retry without calling the handler",
			hint:      `Handlers: []string{"billing"}`,
			exemption: handler,
		},
		"unstable idempotency key": {
			setUp: func(s *service) {
				randomKey := func(*message.Message) (tenant, key string) { return "", watermill.NewUUID() }
				s.handle(router.SubscriberConfig{IdempotencyKey: randomKey}, s.book)
			},
			problem:   "a retry has another message ID, tenant or idempotency key",
			hint:      `Handlers: []string{"billing"}`,
			exemption: handler,
		},
	}

	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			rehearse := func(exemption routertest.Exemptions) *service {
				return runService(t, router.Config{AcceptWarnings: []string{"middleware_misses_output"}}, func(s *service) {
					s.h.Rehearse(exemption)
					s.h.Rehearse() // keeps the exemption
					test.setUp(s)
					s.deliver("1", "2")
				})
			}

			failures := rehearse(routertest.Exemptions{}).failures
			require.Len(t, failures, 1)
			require.Contains(t, failures[0], `handler "billing", topic "orders", message "1": `+test.problem)
			require.Contains(t, failures[0], "\nFix: ")
			require.Contains(t, failures[0], test.hint)

			require.Empty(t, rehearse(test.exemption).failures)
		})
	}
}

func TestRehearsalFailsOnLossEventsUnlessAccepted(t *testing.T) {
	errDeclined := errors.New("declined")

	setUps := map[string]func(*service){
		"context_lost": func(s *service) {
			s.handle(router.SubscriberConfig{}, func(*message.Message) error {
				_ = s.h.Outbox.Publisher().Publish("billed", newOrder("event"))
				return nil
			})
		},
		"handler_error_swallowed": func(s *service) {
			s.h.Router.AddMiddleware(wm.NewIgnoreErrors([]error{errDeclined}).Middleware)
			s.handle(router.SubscriberConfig{}, func(m *message.Message) error {
				return errors.Join(s.book(m), errDeclined)
			})
		},
		"message_id_reused": func(s *service) {
			s.handle(router.SubscriberConfig{}, s.book)
			_ = s.h.Deliver("orders", message.NewMessage("1", []byte("another payload")))
		},
		"message_republished": func(s *service) {
			s.h.Router.AddHandler("billing", "orders", s.h.Subscriber, "orders", nil, message.PassthroughHandler)
		},
		"middleware_failed_after_commit": func(s *service) {
			s.around(func(_ *message.Message, next func() error) error { return errors.Join(next(), errDeclined) })
			s.handle(router.SubscriberConfig{}, s.book)
		},
	}

	for event, setUp := range setUps {
		t.Run(event, func(t *testing.T) {
			rehearse := func(accepted ...string) *service {
				return runService(t, router.Config{AcceptWarnings: accepted}, func(s *service) {
					s.h.Rehearse()
					setUp(s)
					_ = s.h.Deliver("orders", newOrder("1")) // some of these mistakes also fail the delivery
				})
			}

			failures := rehearse().failureText()
			require.Contains(t, failures, `"billing"`)
			require.Contains(t, failures, "\nFix: ")
			require.NotContains(t, failures, "WARNING")
			require.NotContains(t, failures, "<nil>")
			require.Contains(t, failures, `add "`+event+`" to Config.AcceptWarnings`)

			require.Empty(t, rehearse(event).failures)
		})
	}
}

func TestRehearsalFailsOnAChangedID(t *testing.T) {
	failures := runService(t, router.Config{}, func(s *service) {
		s.h.Rehearse()
		s.around(func(m *message.Message, next func() error) error {
			m.UUID += "-changed"
			return next()
		})
		s.handle(router.SubscriberConfig{}, s.book)

		_ = s.h.Deliver("orders", newOrder("1")) // the message becomes dead
	}).failureText()

	require.Contains(t, failures, `"billing"`)
	require.Contains(t, failures, "middleware_changes_message_id")
	require.Contains(t, failures, "\nFix: ")
	require.NotContains(t, failures, "AcceptWarnings", "startup would reject that event")
}

func TestRehearsalReportsAFailedRetry(t *testing.T) {
	onSecondCall := func(fail func() error) message.NoPublishHandlerFunc {
		calls := 0
		return func(*message.Message) error {
			calls++
			if calls == 2 {
				return fail()
			}
			return nil
		}
	}

	tests := map[string]struct {
		setUp func(*service)
		want  string
	}{
		"unique insert behind a poison queue": {
			setUp: func(s *service) {
				poison, err := wm.PoisonQueue(s.h.Publisher, "poison")
				require.NoError(s, err)

				s.h.Router.AddMiddleware(poison)
				s.exec(`CREATE UNIQUE INDEX ledger_id ON ledger (id)`)
				s.handle(leasedMode, s.book)
			},
			want: `UNIQUE constraint failed.*outside its transaction: ledger\.\nFix: write in transactional mode`,
		},
		"failure on purpose": {
			setUp: func(s *service) {
				s.handle(router.SubscriberConfig{}, onSecondCall(func() error { return errUnavailable }))
			},
			want: `"unavailable"\.\nFix: .*on purpose`,
		},
		"mock that allows one call": {
			setUp: func(s *service) {
				s.handle(router.SubscriberConfig{}, onSecondCall(func() error { panic("called twice") }))
			},
			want: "called twice",
		},
	}

	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			rehearse := func(exemptHandlers ...string) *service {
				return runService(t, router.Config{}, func(s *service) {
					s.h.Rehearse(routertest.Exemptions{Handlers: exemptHandlers})
					test.setUp(s)
					_ = s.h.Deliver("orders", newOrder("1")) // an immediate retry can hide the failure
				})
			}

			failures := rehearse().failures
			require.Len(t, failures, 1)
			require.Contains(t, failures[0], `handler "billing", topic "orders", message "1": a retry fails`)
			require.Regexp(t, test.want, failures[0])
			require.Contains(t, failures[0], `Handlers: []string{"billing"}`)

			require.Empty(t, rehearse("billing").failures)
		})
	}
}

func TestRehearsalAcceptsIdempotentDeferredWrites(t *testing.T) {
	s := runService(t, router.Config{}, func(s *service) {
		s.h.Rehearse()
		s.exec(`CREATE TABLE seen (id text PRIMARY KEY)`)
		s.exec(`CREATE TABLE locks (id text PRIMARY KEY)`)
		s.around(func(_ *message.Message, next func() error) error {
			s.exec(`INSERT INTO locks VALUES ('a')`)
			defer s.exec(`DELETE FROM locks`)
			defer s.exec(`INSERT INTO seen VALUES ('a') ON CONFLICT DO NOTHING`)
			return next()
		})
		s.handle(router.SubscriberConfig{}, s.book)
		s.deliver("1")
	})

	require.Empty(t, s.failures)
}

func TestAcceptOutputLossAllowsAMiddlewaresOutput(t *testing.T) {
	cfg := router.Config{AcceptOutputLoss: true, AcceptWarnings: []string{"middleware_misses_output"}}
	s := runService(t, cfg, func(s *service) {
		s.h.Rehearse()
		s.addMiddlewareWithOutput()
		s.deliver("1")
		require.Len(s, s.h.Published("billed"), 1)
	})

	require.Empty(t, s.failures)
}

func TestRehearsalReportsATimeoutDuringItsReads(t *testing.T) {
	// The driver's functions are global, so each run of this test needs another name.
	awaitTimeout := "await_timeout_" + watermill.NewULID()
	var timedOut <-chan struct{}
	sqlite.MustRegisterScalarFunction(awaitTimeout, 0, func(*sqlite.FunctionContext, []driver.Value) (driver.Value, error) {
		<-timedOut
		return nil, nil
	})

	s := runService(t, oneDelayedRetry, func(s *service) {
		s.h.Rehearse()
		s.h.Router.AddMiddleware(wm.Timeout(2 * time.Second))

		// The handler replaces the ledger with a view, so that only the read in its transaction outlasts the timeout.
		s.handle(router.SubscriberConfig{}, func(m *message.Message) error {
			timedOut = m.Context().Done()
			_, err := s.db.ExecContext(m.Context(),
				`DROP TABLE ledger; CREATE VIEW ledger AS SELECT 'a' AS id, `+awaitTimeout+`() AS cents`)
			return err
		})

		require.Error(s, s.h.Deliver("orders", newOrder("1")))
	})

	require.Len(t, s.failures, 1)
	require.Contains(t, s.failures[0], "Rehearse has read the tables.\nFix: lengthen the timeout")
}

func TestLogEndsWithTheFindingsOrHasAHint(t *testing.T) {
	const hint = "a fake that counts calls"

	withFinding := runService(t, router.Config{}, func(s *service) {
		s.h.Rehearse()
		s.handle(leasedMode, s.book)
		s.deliver("1")
	})
	require.Len(t, withFinding.failures, 1)
	require.Contains(t, withFinding.notes[len(withFinding.notes)-1], withFinding.failures[0])
	require.Zero(t, withFinding.countNotes(hint))

	withoutFinding := runService(t, router.Config{}, func(s *service) {
		s.h.Rehearse()
		s.Error("the test's own assertion")
	})
	require.Equal(t, 1, withoutFinding.countNotes(hint))
}

func TestExemptionMustNameSomethingOfItsKind(t *testing.T) {
	s := runService(t, router.Config{}, func(s *service) {
		s.h.Rehearse(routertest.Exemptions{
			Handlers: []string{"ledger"},
			Tables:   []string{"billing", "created_later"},
			Columns:  []string{"cents"},
		})
		s.handle(leasedMode, s.book)
		s.deliver("1")
		s.exec(`CREATE TABLE created_later (id text)`)
	})

	require.Len(t, s.failures, 4)
	require.Contains(t, s.failures[0], "a retry changes the table ledger again")
	require.Contains(t, s.failures[1], `Exemptions.Handlers has "ledger", which names no handler`)
	require.Contains(t, s.failures[2], `Exemptions.Tables has "billing", which names no table`)
	require.Contains(t, s.failures[3], `Exemptions.Columns has "cents", which names no column`)
}

func TestExemptColumnsDoNotHideARepeatedInsert(t *testing.T) {
	s := runService(t, router.Config{}, func(s *service) {
		s.h.Rehearse(routertest.Exemptions{Columns: []string{"ledger.id", "ledger.cents"}})
		s.handle(leasedMode, s.book)
		s.deliver("1")
	})

	require.Contains(t, s.failureText(), "a retry changes the table ledger again")
}
