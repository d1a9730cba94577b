package routertest_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/sony/gobreaker"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// isRecorded reports whether the ledger has a row for id.
func (s *service) isRecorded(ctx context.Context, id string) (found bool) {
	require.NoError(s, s.db.QueryRowContext(ctx, `SELECT EXISTS (SELECT 1 FROM ledger WHERE id = $1)`, id).Scan(&found))
	return found
}

// record commits a ledger row for id and an event, in a Do.
func (s *service) record(ctx context.Context, id string) error {
	return s.h.Work.Do(ctx, func(ctx context.Context) error {
		_, err := s.db.ExecContext(ctx, `INSERT INTO ledger VALUES ($1, 100)`, id)
		return errors.Join(err, s.publishToOutbox(ctx, id))
	})
}

// callAndRecord calls remote and records that under id, unless id is already recorded.
func (s *service) callAndRecord(ctx context.Context, id string, remote func()) error {
	if s.isRecorded(ctx, id) {
		return nil
	}

	remote()
	return s.record(ctx, id)
}

func TestRehearsalRepeatsTheCallBeforeEachDo(t *testing.T) {
	deliver := func(s *service) { s.deliver("1") }
	tests := map[string]func(*service){
		"broker's message": deliver,
		"accepted message": func(s *service) {
			envelope := outboxstore.Envelope{Topic: "orders", Message: newOrder("1")}
			_, err := s.h.Inbox.AcceptOwn(s.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: envelope})
			require.NoError(s, err)
			require.NoError(s, s.h.Advance(0))
		},
		"behind a circuit breaker": func(s *service) {
			s.h.Router.AddMiddleware(wm.NewCircuitBreaker(gobreaker.Settings{}).Middleware)
			deliver(s)
		},
		"behind a retry and a recoverer": func(s *service) {
			s.h.Router.AddMiddleware(wm.Retry{MaxRetries: 3}.Middleware, wm.Recoverer)
			deliver(s)
		},
	}

	for name, send := range tests {
		t.Run(name, func(t *testing.T) {
			var calls []string
			s := runService(t, oneDelayedRetry, func(s *service) {
				s.h.Rehearse()
				s.handle(leasedMode, func(m *message.Message) error {
					attempt, err := middleware.Attempt(m.Context())
					require.NoError(s, err)
					require.Equal(s, 1, attempt)

					require.NoError(s, s.callAndRecord(m.Context(), "charge", func() { calls = append(calls, "charge") }))
					return s.callAndRecord(m.Context(), "receipt", func() { calls = append(calls, "receipt") })
				})

				send(s)
				require.Equal(s, 2, s.ledgerRows())
				require.Len(s, s.h.Published("billed"), 2)
				require.Empty(s, s.h.Dead())
			})

			require.Empty(t, s.failures)
			require.Equal(t, []string{"charge", "charge", "receipt", "receipt"}, calls)
		})
	}
}

func TestRehearsalAcceptsCorrectUsesOfDo(t *testing.T) {
	nothing := func(context.Context) error { return nil }

	tests := map[string]struct {
		handle  func(*service, *message.Message) error
		runs    int
		note    string
		wantErr error
	}{
		"read-only": {
			handle: func(s *service, m *message.Message) error { return s.h.Work.Do(m.Context(), nothing, uow.ReadOnly()) },
			runs:   2,
		},
		"nested": {
			handle: func(s *service, m *message.Message) error {
				return s.h.Work.Do(m.Context(), func(ctx context.Context) error { return s.h.Work.Do(ctx, nothing) })
			},
			runs: 3,
		},
		"transaction of a store": {
			handle: func(s *service, m *message.Message) error {
				_, err := s.h.Inbox.Cancel(m.Context(), "reminders", m.UUID)
				return err
			},
			runs: 2,
		},
		"another unit of work": {
			handle: func(s *service, m *message.Message) error {
				return uow.New(uow.SQL(s.h.DB), dialect.SQLite).Do(m.Context(), nothing)
			},
			runs: 3,
		},
		"another goroutine": {
			handle: func(s *service, m *message.Message) error {
				result := make(chan error)
				go func() { result <- s.h.Work.Do(m.Context(), nothing) }()
				return <-result
			},
			runs: 2,
			note: `does not interrupt the work.Do of handler "billing" at routertest/rehearsal_do_test.go:`,
		},
		"loop in a changing order": {
			handle: func(s *service, m *message.Message) error {
				ids := []string{"a", "b"}
				if s.isRecorded(m.Context(), "begun a") {
					ids = []string{"b", "a"}
				}

				for _, id := range ids {
					if !s.isRecorded(m.Context(), "begun "+id) {
						s.exec(fmt.Sprintf(`INSERT INTO ledger VALUES ('begun %s', 0)`, id))
					}
					if err := s.callAndRecord(m.Context(), id, func() {}); err != nil {
						return err
					}
				}
				return nil
			},
			runs: 3,
		},
		"retry that records with another Do": {
			handle: func(s *service, m *message.Message) error {
				if s.isRecorded(m.Context(), "begun") {
					return s.callAndRecord(m.Context(), "charge", func() {})
				}

				s.exec(`INSERT INTO ledger VALUES ('begun', 0)`)
				return s.record(m.Context(), "charge")
			},
			runs: 4,
		},
		"failure after the Do": {
			handle: func(s *service, m *message.Message) error {
				return errors.Join(s.record(m.Context(), "attempt"), errUnavailable)
			},
			runs:    2,
			wantErr: errUnavailable,
		},
		"failure in the Do": {
			handle: func(s *service, m *message.Message) error {
				return s.h.Work.Do(m.Context(), func(context.Context) error { return errUnavailable })
			},
			runs:    1,
			wantErr: errUnavailable,
		},
	}

	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			runs := 0
			s := runService(t, oneDelayedRetry, func(s *service) {
				s.h.Rehearse()
				s.handle(leasedMode, func(m *message.Message) error {
					runs++
					return test.handle(s, m)
				})
				require.ErrorIs(s, s.h.Deliver("orders", newOrder("1")), test.wantErr)
			})

			require.Empty(t, s.failures)
			require.Equal(t, test.runs, runs)
			if test.note != "" {
				require.Equal(t, 1, s.countNotes(test.note))
			}
		})
	}
}

func TestRehearsalFindsWhatARetryDoesDifferently(t *testing.T) {
	topic := routertest.Exemptions{Topics: []string{"billed"}}
	handler := routertest.Exemptions{Handlers: []string{"billing"}}

	// chargeOnce returns early once its Do has committed, so only an interruption of that Do repeats before.
	chargeOnce := func(s *service, before message.NoPublishHandlerFunc) {
		s.handle(leasedMode, func(m *message.Message) error {
			if s.isRecorded(m.Context(), "charge") {
				return nil
			}
			if err := before(m); err != nil {
				return err
			}
			return s.record(m.Context(), "charge")
		})
	}

	// publishInRun counts the runs in memory, and publishes in one of them.
	publishInRun := func(s *service, n int) {
		runs := 0
		s.handle(router.SubscriberConfig{}, func(m *message.Message) error {
			runs++
			if runs != n {
				return nil
			}
			return s.publishToOutbox(m.Context(), m.UUID)
		})
	}

	tests := map[string]struct {
		setUp     func(*service)
		want      string
		exemption routertest.Exemptions
	}{
		"repeated insert before a Do": {
			setUp:     func(s *service) { chargeOnce(s, s.book) },
			want:      "a retry changes the table ledger again",
			exemption: routertest.Exemptions{Tables: []string{"ledger"}},
		},
		"failed insert before a Do": {
			setUp: func(s *service) {
				s.exec(`CREATE UNIQUE INDEX ledger_id ON ledger (id)`)
				chargeOnce(s, s.book)
			},
			want:      "a retry fails.*UNIQUE constraint failed",
			exemption: handler,
		},
		"direct publish before a Do": {
			setUp: func(s *service) {
				chargeOnce(s, func(*message.Message) error { return s.h.Publisher.Publish("billed", newOrder(watermill.NewUUID())) })
			},
			want:      `a retry publishes directly to topic "billed", under a new ID`,
			exemption: topic,
		},
		"cache that skips a Do": {
			setUp: func(s *service) {
				s.handle(leasedMode, onlyOnce(func(m *message.Message) error { return s.record(m.Context(), m.UUID) }))
			},
			want:      `(?s)table ledger, which was rolled back in the work.Do at routertest/.*topic "billed", which was rolled back`,
			exemption: routertest.Exemptions{Tables: []string{"ledger"}, Topics: []string{"billed"}},
		},
		"middleware that drops the retry of a Do": {
			setUp: func(s *service) {
				seen := false
				s.around(func(_ *message.Message, next func() error) error {
					if seen {
						return nil
					}
					seen = true
					return next()
				})
				s.handle(leasedMode, func(m *message.Message) error { return s.record(m.Context(), m.UUID) })
			},
			want:      "a middleware acks the retry without calling the handler",
			exemption: handler,
		},
		"counter in memory that adds a message": {
			setUp:     func(s *service) { publishInRun(s, 2) },
			want:      `adds a message for topic "billed".*\nFix: .*such as a counter, from memory into the transaction`,
			exemption: topic,
		},
		"counter in memory that omits a message": {
			setUp:     func(s *service) { publishInRun(s, 1) },
			want:      `omits a message for topic "billed".*\nFix: .*such as a counter or a cache`,
			exemption: topic,
		},
		"message published after the Do": {
			setUp: func(s *service) {
				s.handle(leasedMode, func(m *message.Message) error {
					if s.isRecorded(m.Context(), "charge") {
						return nil
					}
					return errors.Join(s.record(m.Context(), "charge"), s.publishToOutbox(m.Context(), "late"))
				})
			},
			want:      `omits a message for topic "billed".*\nFix: publish the message in the transaction that writes to ledger`,
			exemption: topic,
		},
		"own write taken for another message's": {
			setUp: func(s *service) {
				s.handle(leasedMode, func(m *message.Message) error {
					if s.isRecorded(m.Context(), m.UUID) {
						return s.publishToOutbox(m.Context(), "second order")
					}
					return s.book(m)
				})
			},
			want:      `adds a message for topic "billed".*\nFix: write to ledger in the transaction that publishes`,
			exemption: topic,
		},
	}

	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			rehearse := func(exemption routertest.Exemptions) string {
				return runService(t, oneDelayedRetry, func(s *service) {
					s.h.Rehearse(exemption)
					test.setUp(s)
					_ = s.h.Deliver("orders", newOrder("1")) // a failed retry also fails the delivery
				}).failureText()
			}

			require.Regexp(t, test.want, rehearse(routertest.Exemptions{}))
			require.Empty(t, rehearse(test.exemption))
		})
	}
}
