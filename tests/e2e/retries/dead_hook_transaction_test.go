//go:build extended

package retries_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// A retry could charge an order that the hook has already refunded.
func TestB14_HookThatCommitsLeavesTheMessageDead(t *testing.T) {
	for name, result := range map[string]error{"succeeds": nil, "fails": errRefund} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				a.cfg.OnDead = withTx(func(tx *sql.Tx) error { return errors.Join(tx.Commit(), result) })
				a.failPermanently()
				a.start().send(msg("a"))
				require.Equal(t, inboxstore.Stored{Dead: 1}, a.stored())
				require.Zero(t, a.hookFailures())
				require.Equal(t, result != nil, a.log.Has("error", errRefund.Error()))
			})
		})
	}
}

// MySQL also rolls back without the driver's knowledge if the hook ignores a deadlock.
func TestB14_HookThatRollsBackDoesNotLoseTheMessage(t *testing.T) {
	for name, rollBack := range map[string]func(*sql.Tx) error{
		"method":    (*sql.Tx).Rollback,
		"statement": func(tx *sql.Tx) error { _, err := tx.Exec("ROLLBACK"); return err },
	} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				a.cfg.OnDead = withTx(rollBack)
				a.failPermanently()
				a.start().send(msg("a"))
				require.Equal(t, inboxstore.Stored{Waiting: 1}, a.stored())
				require.Equal(t, 1, a.hookFailures())
			})
		})
	}
}

// The pool has four connections.
func TestB14_HooksLeaveSpareConnections(t *testing.T) {
	const messages = 12
	for name, start := range map[string]func(*app) *broker{
		"router": func(a *app) *broker { a.cfg.SpareConnections = 2; return a.start() },
		"chain": func(a *app) *broker {
			chain, err := middleware.Chain(middleware.ChainConfig{
				Inbox: a.store, Policy: aside, OnDead: a.cfg.OnDead, Transaction: middleware.UnitOfWorkConfig{SpareConnections: 2},
			})
			require.NoError(a.t, err)
			return a.startPlain("orders", "orders", chain...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onEngines(t, func(t *testing.T, a *app) {
				var running atomic.Int32
				a.cfg.OnDead = func(ctx context.Context, _ inbox.Dead) error {
					defer running.Add(-1)
					if !assert.LessOrEqual(t, running.Add(1), int32(2), "concurrent hooks") {
						return nil // instead of deadlocking the pool
					}
					_, err := a.db.ExecContext(ctx, "SELECT pg_sleep(0.03)")
					return err
				}

				a.failPermanently()
				b := start(a)
				var pushed []*message.Message
				for i := range messages {
					pushed = append(pushed, b.push(msg(fmt.Sprint(i))))
				}

				for _, m := range pushed {
					require.True(t, b.acked(m))
				}

				require.Len(t, a.dead(), messages)
			}, "postgres")
		})
	}
}

func TestB14_HookMessagesKeepTheirDetails(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		outbox := outboxstore.New(a.store.UnitOfWork())
		due := time.Now().Add(time.Hour).Truncate(time.Second)
		var stored outboxstore.Envelope
		a.cfg.OnDead = func(ctx context.Context, dead inbox.Dead) error {
			refund := message.NewMessage("refund", dead.Payload)
			outboxstore.SetDueAt(refund, due)
			refund.SetContext(ctx)

			if err := outbox.Publisher().Publish("refunds", refund); err != nil {
				return err
			}

			again, err := outbox.Append(ctx, outboxstore.FromMessage("refunds", refund)) // returns the stored message
			if err == nil {
				stored = again[0].Envelope
			}

			return err
		}

		a.failPermanently()
		b := a.start()
		b.send(msg("a", "correlation_id", "c1", "key", "k1", "order", "o1"))
		require.Equal(t, "c1", stored.Message.Metadata["correlation_id"])
		require.True(t, due.Equal(stored.DueAt))
		require.Empty(t, stored.IdempotencyKey+stored.OrderingKey)

		b.send(msg("conflicts"))
		require.Equal(t, inboxstore.Stored{Dead: 1, Waiting: 1}, a.stored())
		require.True(t, a.log.Has("error", "Dead hook failed", outboxstore.ErrConflict.Error()))
	}, "sqlite")
}

// The inbox subscriber marks the message as dead, after the chain has returned.
func TestB14_SwallowedErrorOfAnUnusableTransactionRunsNoHook(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		h := &hook{}
		chain, err := middleware.Chain(middleware.ChainConfig{Inbox: a.store, Retry: middleware.RetryConfig{Tries: 1}, Policy: noBackoff, OnDead: h.run})
		require.NoError(t, err)
		a.handler = func(m *message.Message) error { return withTx((*sql.Tx).Rollback)(m.Context(), inbox.Dead{}) }
		a.startPlain("orders", "orders", append([]message.HandlerMiddleware{swallow}, chain...)...)
		a.accept(msg("a"))

		a.finish()
		require.Contains(t, a.dead()[0].LastError, "the dead hook did not run")
		require.Zero(t, h.calls.Load())
	})
}
