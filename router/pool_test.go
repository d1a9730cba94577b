package router_test

import (
	"context"
	"database/sql"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wmmiddleware "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// newPooledBench returns a router on a pool of the given size. One counted failure makes a message dead.
func newPooledBench(t *testing.T, connections int, change ...func(*router.Config)) *bench {
	db := testdb.New(t)
	db.SetMaxOpenConns(connections)

	deadAfterOneFailure := func(cfg *router.Config) {
		*cfg = router.Config{Inbox: cfg.Inbox, Retry: router.Retry{Tries: 1, MaxAttempts: 1}}
	}

	// Closing a prepared statement waits for its connection's mutex. If that connection waits for a sleeping handler's
	// transaction, the fake clock would stand still.
	work := uow.New(uow.SQLX(sqlx.NewDb(db.DB, "sqlite"), uow.Unprepared()), dialect.SQLite)
	return newBenchOn(t, work, append([]func(*router.Config){deadAfterOneFailure}, change...)...)
}

func TestA24_RoutersShareTheLimitOfTheirPool(t *testing.T) {
	for _, c := range []struct{ spare, wantRunning int }{
		{spare: 0, wantRunning: 9},
		{spare: 4, wantRunning: 6},
		{spare: 50, wantRunning: 1},
		{spare: -1, wantRunning: 10},
	} {
		t.Run(fmt.Sprint("SpareConnections ", c.spare), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				// Without stores, the transactions write nothing, so SQLite lets them overlap.
				db, err := sql.Open("sqlite", ":memory:")
				require.NoError(t, err)
				t.Cleanup(func() { require.NoError(t, db.Close()) })
				db.SetMaxOpenConns(10)

				onPool := func(cfg *router.Config) {
					work := uow.New(uow.SQL(db), dialect.SQLite)
					*cfg = router.Config{UnitOfWork: work, EnableInbox: router.Off, SpareConnections: c.spare}
				}

				finish := make(chan struct{})
				var ran atomic.Int64
				benches := []*bench{newBench(t, onPool), newBench(t, onPool)}
				for _, b := range benches {
					b.AddConsumerHandler("billing", "orders", b.subscriber(), func(*message.Message) error {
						ran.Add(1)
						<-finish
						return nil
					})
					testutil.Run(t, b)
				}

				for i := range 20 {
					benches[i%2].publish(t, "orders", fmt.Sprint("m", i))
				}

				synctest.Wait()
				atOnce := ran.Load()
				close(finish)
				synctest.Wait()

				require.EqualValues(t, c.wantRunning, atOnce)
				require.EqualValues(t, 20, ran.Load())
			})
		})
	}
}

// Some transports cannot redeliver a message after a restart, so a graceful shutdown handles it first.
func TestA24_ShutdownWithAWaitingMessage(t *testing.T) {
	b := newPooledBench(t, 2)
	arrived := make(chan string, 3)
	started := make(chan string, 3)
	finish := make(chan struct{})

	b.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			arrived <- msg.UUID
			return next(msg)
		}
	})

	handler := func(msg *message.Message) error {
		started <- msg.UUID
		<-finish
		return nil
	}

	b.AddConsumerHandler("remote", "remote", b.subscriber(), handler)
	b.AddConsumerHandler("local", "local", router.Configure(b.broker, router.SubscriberConfig{}), handler)

	ctx, shutDown := context.WithCancel(t.Context())
	defer shutDown()

	running, err := testutil.Start(ctx, b)
	require.NoError(t, err)
	b.publish(t, "remote", "first")
	require.Equal(t, "first", testutil.Receive(t, "the handler's start", started))

	b.publish(t, "remote", "second")
	b.publish(t, "local", "third")
	for range 3 {
		testutil.Receive(t, "a message in the middleware", arrived)
	}

	shutDown()
	close(finish)
	require.NoError(t, running.Wait())
	require.ElementsMatch(t, []string{"second", "third"}, []string{
		testutil.Receive(t, "the handler's start", started),
		testutil.Receive(t, "the handler's start", started),
	})

	failing, err := b.inbox.Failing(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Empty(t, failing)
	require.False(t, b.log.Has("error", "event="), b.log)
}

// takingTime returns a handler that takes the given time, and counts its commits.
func takingTime(takes time.Duration, done *atomic.Int64) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		select {
		case <-time.After(takes):
			return uow.AfterCommit(msg.Context(), func() { done.Add(1) })
		case <-msg.Context().Done():
			return msg.Context().Err()
		}
	}
}

// timedHandler describes the handler of startTimed.
type timedHandler struct {
	connections int // of the pool
	takes       time.Duration
	cfg         router.SubscriberConfig
}

// startTimed starts a router with the handler and a Timeout middleware of 10 s. done counts the commits.
func startTimed(t *testing.T, h timedHandler) (b *bench, done *atomic.Int64) {
	b = newPooledBench(t, h.connections)
	done = &atomic.Int64{}
	b.AddMiddleware(wmmiddleware.Timeout(10 * time.Second))
	b.AddConsumerHandler("billing", "orders", router.Configure(b.subscriber(), h.cfg), takingTime(h.takes, done))

	testutil.Run(t, b)
	return b, done
}

func TestA24_WaitThatUsesUpATimeoutSpendsNoAttempt(t *testing.T) {
	for name, c := range map[string]struct {
		takes    time.Duration
		batch    int
		timeouts bool
	}{
		"backlog exceeds the timeout": {takes: time.Second, timeouts: true},
		"shared transactions":         {takes: time.Second, batch: 5, timeouts: true},
		"backlog fits in the timeout": {takes: 117 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg := router.SubscriberConfig{Batch: c.batch}
				b, done := startTimed(t, timedHandler{connections: 2, takes: c.takes, cfg: cfg})

				for i := range 100 {
					b.publish(t, "orders", fmt.Sprint("m", i))
					time.Sleep(47 * time.Millisecond)
				}
				time.Sleep(5 * time.Minute)

				require.EqualValues(t, 100, done.Load(), "one counted failure makes a message dead")
				require.Equal(t, c.timeouts, b.log.Has("error"))
			})
		})
	}
}

func TestA24_HandlersThatAlwaysTimeOutBecomeDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := router.SubscriberConfig{Retry: router.Retry{Tries: 3}}
		b, _ := startTimed(t, timedHandler{connections: 1, takes: time.Hour, cfg: cfg})

		for i := range 3 {
			b.publish(t, "orders", fmt.Sprint("m", i))
		}
		time.Sleep(10 * time.Minute)

		require.Len(t, b.listDead(t), 3)
	})
}

func TestA24_WaitThatUsesUpHandleTimeoutSpendsNoAttempt(t *testing.T) {
	t.Run("plain", func(t *testing.T) { testWaitUsesUpHandleTimeout(t) })

	t.Run("detached context", func(t *testing.T) {
		testWaitUsesUpHandleTimeout(t, func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				msg.SetContext(context.WithoutCancel(msg.Context()))
				return next(msg)
			}
		})
	})
}

func testWaitUsesUpHandleTimeout(t *testing.T, middlewares ...message.HandlerMiddleware) {
	synctest.Test(t, func(t *testing.T) {
		b := newPooledBench(t, 2, func(cfg *router.Config) { cfg.Accepted.HandleTimeout = 10 * time.Second })
		b.AddMiddleware(middlewares...)
		var done atomic.Int64
		b.AddConsumerHandler("billing", "orders", b.subscriber(), takingTime(3*time.Second, &done))

		for i := range 30 {
			b.accept(t, "billing", fmt.Sprint("m", i))
		}

		testutil.Run(t, b)
		time.Sleep(20 * time.Minute)

		require.Empty(t, b.listDead(t))
		require.EqualValues(t, 30, done.Load())
	})
}

// On a pool of one, background work waits for any slow handler.
func TestA24_SlowHandlerOnAPoolOfOneIsNotAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newPooledBench(t, 1)
		finish := make(chan struct{})
		defer close(finish)

		b.AddConsumerHandler("billing", "orders", b.subscriber(), func(*message.Message) error {
			<-finish
			return nil
		})
		testutil.Run(t, b)
		synctest.Wait() // the first claims need the connection too
		b.publish(t, "orders", "slow")

		for range 6 {
			time.Sleep(10 * time.Second)
			require.NoError(t, b.Ready(t.Context()))
		}

		require.False(t, b.log.Has("error"), b.log)
		require.True(t, b.log.Has("info", "event=handler_transactions_stalled", "All connections are in use"), b.log)
	})
}
