//go:build extended

package ambient

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

const (
	deadRows    = "inbox_stored WHERE state = 'dead'"
	hookSkipped = "the dead hook did not run, because the handler returned nil"
)

// spoilers returns the ways in which a handler can leave its transaction unusable without noticing.
func (f *fixture) spoilers(t *testing.T, db database) map[string]func(context.Context) {
	all := map[string]func(context.Context){
		"open transaction": func(ctx context.Context) { _, _ = db.begin(ctx) },
		"undone write": func(ctx context.Context) {
			tx, err := db.begin(ctx)
			assert.NoError(t, err)
			assert.NoError(t, db.exec(ctx, insert("audit")))
			_ = tx.rollback(ctx)
		},
		"rollback": func(ctx context.Context) {
			conn, err := f.work.Conn(ctx)
			assert.NoError(t, err)
			_ = conn.Rollback(ctx)
		},
	}

	if f.admin.Engine == "postgres" {
		all["ignored error"] = func(ctx context.Context) { _ = db.exec(ctx, `INSERT INTO charges VALUES (NULL)`) }
	}

	return all
}

// refund is a dead hook that inserts the message's ID.
func (d database) refund(ctx context.Context, dead inbox.Dead) error {
	return d.exec(ctx, insert(dead.MessageID))
}

// quoteErrors is a middleware that hides the type of every error.
func quoteErrors(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		if err != nil {
			err = fmt.Errorf("billing: %s", err.Error())
		}
		return produced, err
	}
}

func TestB14_SuccessInAnUnusableTransactionRunsNoHook(t *testing.T) {
	t.Parallel()

	for _, mode := range []string{"plain", "output", "batch handler"} {
		t.Run(mode, func(t *testing.T) {
			onDrivers(t, allDrivers, func(t *testing.T, f *fixture) {
				db := f.open(t)
				queue := fake.NewQueue(1, 8)
				store := inboxstore.New(f.work)
				spoilers := f.spoilers(t, db)
				ids := slices.Sorted(maps.Keys(spoilers))

				var fails atomic.Bool
				handler := func(msg *message.Message) (produced []*message.Message, err error) {
					spoilers[msg.UUID](msg.Context())
					if fails.Load() {
						return nil, errInjected
					}
					if mode == "output" {
						produced = append(produced, message.NewMessage(msg.UUID, nil))
					}
					return produced, nil
				}

				queue.Send(ids...)

				log := f.serve(t, func(r *router.Router) {
					subscriber := router.Configure(queue, router.SubscriberConfig{OnDead: db.refund})
					switch mode {
					case "plain":
						r.AddConsumerHandler("billing", "orders", subscriber, func(msg *message.Message) error {
							_, err := handler(msg)
							return err
						}).AddMiddleware(quoteErrors)
					case "output":
						r.AddHandler("billing", "orders", subscriber, "charged", nil, handler)
					default:
						r.AddBatchHandler("billing", "orders", subscriber, router.BatchConfig{MaxMessages: 1},
							func(_ context.Context, batch []*message.Message) ([]*message.Message, error) {
								return handler(batch[0])
							})
					}
				})

				f.await(t, log, deadRows, len(ids))
				require.Empty(t, f.committed(t), log)
				require.Equal(t, len(ids), f.count(t, deadRows+" AND last_error LIKE '"+hookSkipped+"%'"))
				testutil.Eventually(t, "a report of each skipped hook", func() bool {
					return strings.Count(log.String(), hookSkipped) >= len(ids)
				}, testutil.Showing(log.String))

				fails.Store(true)
				_, err := store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{})
				require.NoError(t, err)
				f.await(t, log, deadRows, len(ids))
				require.Equal(t, ids, f.committed(t), "a failure after a replay runs the hook")
			})
		})
	}
}

// Without an ambient database, only the driver's error shows the state of the transaction.
func TestB14_DriverErrorsOfAnUnusableTransactionRunNoHook(t *testing.T) {
	t.Parallel()

	for _, driver := range allDrivers[1:] {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()

			f := newFixture(t, driver, 8)
			queue := fake.NewQueue(2, 2)

			sleep := "SELECT pg_sleep(0.3)"
			if driver == "mariadb" {
				sleep = "SELECT SLEEP(0.3)"
			}

			var hooks atomic.Int32
			queue.Send("open rows", "canceled statement")

			log := f.serve(t, func(r *router.Router) {
				subscriber := router.Configure(queue, router.SubscriberConfig{
					Retry:  router.Retry{Tries: 1, MaxAttempts: 1, Pauses: []time.Duration{}},
					OnDead: func(context.Context, inbox.Dead) error { hooks.Add(1); return nil },
				})

				r.AddHandler("billing", "orders", subscriber, "charged", nil, func(msg *message.Message) ([]*message.Message, error) {
					tx := driverTx(msg.Context())
					if msg.UUID == "open rows" {
						_, err := tx.query(msg.Context(), "SELECT 1 UNION SELECT 2")
						return message.Messages{message.NewMessage(msg.UUID, nil)}, err
					}

					ctx, cancel := context.WithTimeout(msg.Context(), 30*time.Millisecond)
					defer cancel()

					_ = tx.exec(ctx, sleep)
					return nil, nil
				})
			})

			testutil.EventuallyEqual(t, "the acks", 2, queue.Acks)
			require.NotZero(t, f.count(t, deadRows)) // the cancellation can miss its statement
			require.Zero(t, hooks.Load(), log)
		})
	}
}

func TestB14_RejectedWorkOfASuccessfulHandlerRunsNoHook(t *testing.T) {
	onDrivers(t, []string{"postgres", "pgx", "pgxpool"}, func(t *testing.T, f *fixture) {
		db := f.open(t)
		queue := fake.NewQueue(1, 2)
		queue.Send("deferred constraint", "invalid output")

		log := f.serve(t, func(r *router.Router) {
			subscriber := router.Configure(queue, router.SubscriberConfig{OnDead: db.refund})
			r.AddHandler("billing", "orders", subscriber, "charged", nil, func(msg *message.Message) ([]*message.Message, error) {
				if msg.UUID == "invalid output" {
					return message.Messages{message.NewMessage(strings.Repeat("x", inbox.MaxID+1), nil)}, nil
				}
				assert.NoError(t, db.exec(msg.Context(), `CREATE TABLE seats (n int UNIQUE INITIALLY DEFERRED)`))
				assert.NoError(t, db.exec(msg.Context(), `INSERT INTO seats VALUES (1), (1)`))
				return nil, nil
			})
		})

		f.await(t, log, deadRows, 2)
		require.Empty(t, f.committed(t))
		require.Equal(t, 2, f.count(t, deadRows+" AND last_error LIKE '"+hookSkipped+"%'"))
	})
}

// The handler tolerates a failed statement, and returns the error of its next call.
func TestB14_ErrorOfAnAbortedTransactionRunsNoHook(t *testing.T) {
	onDrivers(t, postgresDrivers, func(t *testing.T, f *fixture) {
		db := f.open(t)
		queue := fake.NewQueue(1, 8)
		queue.Send("statement", "publish", "nested", "permanent", "quoted", "own error")

		log := f.serve(t, func(r *router.Router) {
			r.AddConsumerHandler("billing", "orders", router.Configure(queue, router.SubscriberConfig{OnDead: db.refund}), func(msg *message.Message) error {
				ctx := msg.Context()
				err := db.exec(ctx, `INSERT INTO charges VALUES (NULL)`)
				switch msg.UUID {
				case "statement":
					err = db.exec(ctx, insert("later"))
				case "publish":
					err = outboxstore.New(f.work).Publisher().Publish("charged", message.NewMessageWithContext(ctx, "event", nil))
				case "nested":
					err = f.work.Do(ctx, func(context.Context) error { return nil })
				case "quoted":
					err = fmt.Errorf("repository: %s", db.exec(ctx, insert("later")).Error())
				case "permanent":
					err = middleware.Permanent(db.exec(ctx, insert("later")))
				}

				return fmt.Errorf("charge: %w", err)
			}).AddMiddleware(quoteErrors)
		})

		f.await(t, log, deadRows, 6)
		require.Equal(t, []string{"own error"}, f.committed(t), log)
		require.Equal(t, 5, f.count(t, deadRows+" AND last_error LIKE 'the dead hook did not run, because the error says%'"))
	})
}

// The driver closes the connection of a canceled statement, so the rollback fails as in an outage.
func TestB6_B14_StatementTimeoutIsOneFailure(t *testing.T) {
	onDrivers(t, postgresDrivers, func(t *testing.T, f *fixture) {
		db := f.open(t)
		queue := fake.NewQueue(1, 8)
		var runs atomic.Int32

		slow := func(ctx context.Context) error {
			// Postgres ignores a cancellation that arrives before it has read the statement.
			ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
			defer cancel()
			return db.exec(ctx, "SELECT pg_sleep(5)")
		}

		queue.Send("nested", "plain")

		log := f.serve(t, func(r *router.Router) {
			r.AddConsumerHandler("billing", "orders", router.Configure(queue, router.SubscriberConfig{OnDead: db.refund}), func(msg *message.Message) error {
				runs.Add(1)
				if msg.UUID == "nested" {
					return f.work.Do(msg.Context(), slow)
				}
				return slow(msg.Context())
			})
		})

		f.await(t, log, deadRows, 2)
		require.EqualValues(t, 2*3, runs.Load(), log)
		require.NotContains(t, log.String(), "database_unavailable")
		require.ElementsMatch(t, []string{"nested", "plain"}, f.committed(t), log)
	})
}
