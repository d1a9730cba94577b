//go:build extended

package retries_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The SQLite pool has one connection.
func TestB14_AttemptCountsStoredDeliveries(t *testing.T) {
	for name, configure := range map[string]func(*app){
		"transactional":    func(*app) {},
		"leased":           func(a *app) { a.sub.Mode = router.Leased },
		"CountBeforeStart": func(a *app) { a.cfg.Retry.CountBeforeStart = true },
	} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				a.cfg.Retry.Tries = 2
				a.cfg.Retry.Interval = time.Microsecond
				a.cfg.Retry.Pauses = []time.Duration{time.Millisecond}
				configure(a)
				seen := a.recordAttempts()
				a.start().send(msg("a"))
				a.drain()
				a.replay()
				a.drain()
				a.accept(msg("b"))

				a.drain()
				require.Equal(t, strings.Fields("a1 a1 a2 a2 a1 a1 a2 a2 b1 b1 b2 b2"), seen.all())
			})
		})
	}
}

func TestB14_AttemptCountsRedeliveriesOnEveryReplica(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.cfg.Retry = router.Retry{Tries: 1, MaxAttempts: 3, Pauses: []time.Duration{}}
		a.sub.OrderingKey = nil
		seen := a.recordAttempts()

		first := a.start()
		second := a.start()
		for _, b := range []*broker{first, second, first, second} {
			b.acked(b.push(msg("a")))
		}

		require.Equal(t, strings.Fields("a1 a2 a3 a1"), seen.all())
	})
}

func TestB14_AttemptAdvancesDuringAHeldBackoff(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		seen := a.recordAttempts()
		chain, err := middleware.Chain(middleware.ChainConfig{
			Inbox: a.store, Retry: middleware.RetryConfig{Tries: 1}, Policy: middleware.RetryPolicy{Pauses: []time.Duration{time.Second, time.Second}},
		})
		require.NoError(t, err)
		a.startPlain("orders", "orders", chain...).send(msg("a"))
		require.Equal(t, strings.Fields("a1 a2 a3"), seen.all())
	})
}

func TestB14_AttemptOfEachMessageInOneTransaction(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		var seen recorder
		record := func(m *message.Message) error {
			n, err := middleware.Attempt(m.Context())
			return errors.Join(err, uow.AfterCommit(m.Context(), seen.reserve(fmt.Sprint(m.UUID, n))))
		}

		r := a.newRouter()
		batched := newBroker(t)
		shared := newBroker(t)

		r.AddBatchHandler("batched", "orders", batched, router.BatchConfig{MaxMessages: 3, Wait: deadline},
			func(_ context.Context, messages []*message.Message) (_ []*message.Message, err error) {
				for _, m := range messages {
					err = errors.Join(err, record(m))
				}
				return nil, err
			})

		r.AddConsumerHandler("shared", "orders", router.Configure(shared, router.SubscriberConfig{Batch: 3}), record)
		a.run(r)

		for consumer, b := range map[string]*broker{"batched": batched, "shared": shared} {
			for _, id := range []string{"b", "c", "c"} {
				_, err := inboxtest.Protocol(a.store).Fail(t.Context(), delivery.Failure{Consumer: consumer, MessageID: id})
				require.NoError(t, err)
			}

			for _, m := range []*message.Message{b.push(msg("a")), b.push(msg("b")), b.push(msg("c"))} {
				require.True(t, b.acked(m))
			}
		}

		a.stop()
		require.ElementsMatch(t, strings.Fields("a1 b2 c3 a1 b2 c3"), seen.all())
	})
}

// The snapshot of the joined transaction shows none of the failures.
func TestB14_AttemptAndHookOfAJoinedHandler(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		tx, err := a.db.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
		require.NoError(t, err)
		a.cfg.Retry = router.Retry{Tries: 1, MaxAttempts: 3, Pauses: []time.Duration{}}
		a.sub.OrderingKey = nil
		a.cfg.CloseTimeout = 2 * time.Second // the shutdown waits a quarter of it for the subscriber's commit
		a.sub.Joiner = func(context.Context) (uow.Joined, bool) { return uow.Joined{Tx: tx}, true }
		seen := a.recordAttempts()
		hook := a.addHook()

		b := a.start()
		for range 3 {
			b.acked(b.push(msg("a")))
		}

		require.NoError(t, tx.Rollback())
		require.Equal(t, strings.Fields("a1 a2 a3"), seen.all())
		require.Equal(t, []string{"a"}, hook.commits.all())
	}, "postgres")
}

func TestB14_AttemptIsNeverGuessed(t *testing.T) {
	n, err := middleware.Attempt(t.Context())
	require.NoError(t, err)
	require.Zero(t, n)

	onFakeClock(t, func(t *testing.T, a *app) {
		a.disableRetries()
		a.sub = router.SubscriberConfig{EnableInbox: router.Off}
		a.handler = func(m *message.Message) error {
			_, err := middleware.Attempt(m.Context())
			assert.ErrorIs(t, err, errors.ErrUnsupported)
			return nil
		}
		a.start().send(msg("a"))
	})
}
