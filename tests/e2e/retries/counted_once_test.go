package retries_test

import (
	"context"
	"database/sql"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// onSQLiteClock runs a scenario on SQLite's pool of one connection, with a fake clock.
func onSQLiteClock(t *testing.T, run func(*testing.T, *app)) {
	synctest.Test(t, func(t *testing.T) {
		a := suite.SQL(t, databases.Fresh(t, "sqlite"))
		a.cfg.Accepted.Poll = time.Minute
		run(t, a)
	})
}

// fillPool takes all connections until free is called.
func (a *app) fillPool() (free func()) {
	var taken []*sql.Conn
	for range a.db.Stats().MaxOpenConnections {
		if conn, err := a.db.Conn(a.t.Context()); assert.NoError(a.t, err) {
			taken = append(taken, conn)
		}
	}

	return sync.OnceFunc(func() {
		for _, conn := range taken {
			assert.NoError(a.t, conn.Close())
		}
	})
}

func TestB6_LeasedFailureWaitsForAFullPool(t *testing.T) {
	onSQLiteClock(t, func(t *testing.T, a *app) {
		a.sub.Mode = router.Leased
		a.handler = func(*message.Message) error {
			time.AfterFunc(20*time.Second, a.fillPool())
			return middleware.Permanent(errDown)
		}

		h := a.addHook()
		runs := a.countRuns()
		a.start().send(msg("a"))
		require.Equal(t, []string{"a"}, h.commits.all())
		require.EqualValues(t, 1, runs.Load())
	})
}

func TestA15_FailureReleasesItsLeaseOutsideAFullPool(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		a.sub.Mode = router.Leased
		a.sub.Lease = 2 * time.Second
		filled := make(chan func(), 1)
		other := databases.Open(t, a.db.Engine, a.db.DSN)
		a.handler = func(*message.Message) error { filled <- a.fillPool(); return errDown }
		b := a.start()
		m := b.push(msg("a"))
		free := <-filled
		defer free()

		testutil.EventuallyEqual(t, "the release", 0, func() int {
			var leases int
			require.NoError(t, other.QueryRow("SELECT count(*) FROM inbox_messages WHERE message_id = 'a'").Scan(&leases))
			return leases
		}, beforeDeadline)

		free()
		require.True(t, b.acked(m))
		require.Equal(t, 1, a.attempts("a"))
	}, "postgres", "mariadb")
}

func TestB6_CountWaitsForAFullPool(t *testing.T) {
	onSQLiteClock(t, func(t *testing.T, a *app) {
		a.handler = func(*message.Message) error {
			go func() { time.AfterFunc(100*time.Second, a.fillPool()) }()
			time.Sleep(time.Millisecond) // the goroutine gets the connection at the rollback
			return errDown
		}

		// database/sql gives a free connection to a random waiter. The router's queries at startup must therefore
		// finish first, so that the handler's goroutine is the only waiter.
		b := a.start()
		synctest.Wait()

		m := b.push(msg("a"))
		advance(100 * time.Second)
		require.True(t, b.acked(m))
		require.Equal(t, 1, a.attempts("a"))
		require.True(t, a.log.Has("error", "failure_write_delayed"))
	})
}

// slowBurial calls before ahead of each Bury.
type slowBurial struct {
	storeapi.Inbox
	before func()
}

func (s slowBurial) Bury(ctx context.Context, d inbox.Dead, details delivery.Details) error {
	s.before()
	return s.Inbox.Bury(ctx, d, details)
}

// Another handler holds the consumer's only slot until just before the second timeout of the write.
func TestB14_HookWaitsForItsShareAndKeepsItsTimeout(t *testing.T) {
	onSQLiteClock(t, func(t *testing.T, a *app) {
		var b *broker
		var declines atomic.Int32
		h := &hook{}
		running := make(chan struct{})
		occupySlot := sync.OnceFunc(func() { b.push(msg("slow")); <-running })
		a.cfg.Inbox = inboxtest.WithProtocol(a.store, slowBurial{Inbox: storeapi.InboxOf(a.store), before: occupySlot})

		a.cfg.OnDead = func(ctx context.Context, dead inbox.Dead) error {
			time.Sleep(20 * time.Second)
			return h.run(ctx, dead)
		}

		a.handler = func(m *message.Message) error {
			if m.UUID == "declined" {
				declines.Add(1)
				return middleware.Permanent(errDown)
			}
			close(running)
			time.Sleep(59 * time.Second)
			return nil
		}

		b = a.start()
		m := b.push(msg("declined"))
		advance(time.Minute)
		require.True(t, b.acked(m))
		require.Equal(t, []string{"declined"}, h.commits.all())
		require.EqualValues(t, 1, declines.Load())
	})
}
