//go:build extended

package retries_test

import (
	"context"
	"database/sql"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// renewalCounter is a driver that counts lease renewals.
type renewalCounter struct {
	uow.Beginner
	renewals atomic.Int32
}

func (c *renewalCounter) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	conn, err := c.Beginner.Begin(ctx, opts)
	return renewalConn{conn, c}, err
}

type renewalConn struct {
	uow.Conn
	counter *renewalCounter
}

func (c renewalConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	c.counter.observe(query)
	return c.Conn.Query(ctx, query, args...)
}

func (c renewalConn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	c.counter.observe(query)
	return c.Conn.Exec(ctx, query, args...)
}

var renewalStatement = regexp.MustCompile(`(?s)inbox_stored.*SET (o\.)?lease_until = `)

func (c *renewalCounter) observe(query string) {
	if renewalStatement.MatchString(query) {
		c.renewals.Add(1)
	}
}

// leaseApp is an app with a short lease, and a place at which a test can hold one delivery.
type leaseApp struct {
	*app
	counter *renewalCounter
	held    atomic.Bool
	release func()
	hold    func(context.Context)
}

func newLeaseApp(a *app) *leaseApp {
	d := a.store.UnitOfWork().Dialect()
	l := &leaseApp{app: a}
	l.counter = &renewalCounter{Beginner: uow.SQL(a.db.DB)}
	a.cfg.Inbox = unchecked{inboxstore.New(uow.New(l.counter, d))}
	a.cfg.Accepted.Lease = 4 * time.Second
	released := make(chan struct{})
	l.release = sync.OnceFunc(func() { close(released) })
	a.t.Cleanup(l.release)

	l.hold = func(ctx context.Context) {
		if !l.held.Swap(true) {
			<-released
			assert.NoError(a.t, ctx.Err(), "the context of the held delivery")
		}
	}

	return l
}

// awaitRenewal waits until a renewal has begun and its result is logged, which the next renewal proves.
func (l *leaseApp) awaitRenewal() {
	began := l.counter.renewals.Load()
	l.await("two renewals", func() bool { return l.counter.renewals.Load() >= began+2 })
}

func (l *leaseApp) requireNoAlarm() {
	require.False(l.t, l.log.Has("error", "the lease was lost"))
}

// holdAfter is a middleware that holds a delivery after its handler has returned.
func (l *leaseApp) holdAfter(next message.HandlerFunc) message.HandlerFunc {
	return func(m *message.Message) ([]*message.Message, error) {
		defer l.hold(m.Context())
		return next(m)
	}
}

// startInMode starts a router whose handler records an effect for each message.
func (l *leaseApp) startInMode(mode string, middlewares ...message.HandlerMiddleware) *broker {
	r := l.newRouter()
	b := newBroker(l.t)
	sub := l.sub
	r.AddMiddleware(middlewares...)

	handle := l.handler
	switch mode {
	case "shared":
		sub.Batch = 4
	case "leased":
		sub.Mode = router.Leased
		handle = func(m *message.Message) error { l.effects.add(m.UUID); return nil }
	}

	if source := router.Configure(b, sub); mode == "batch" {
		r.AddBatchHandler(l.consumer, "orders", source, router.BatchConfig{MaxMessages: 1},
			func(_ context.Context, messages []*message.Message) ([]*message.Message, error) {
				return nil, handle(messages[0])
			})
	} else {
		r.AddConsumerHandler(l.consumer, "orders", source, handle)
	}

	l.run(r)
	return b
}

// The lookup for the next message of an ordering key deletes the row of a processed retry. Each mode
// has its own consumer and router, so that all of them wait for the same renewals.
func TestB4_ProcessedRetryLosesNoLease(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		var all []*leaseApp
		for _, mode := range []string{"transactional", "shared", "batch", "leased"} {
			own := newApp(t, a.store, a.cfg.Accepted.Poll)
			own.db = a.db
			own.cfg.Name = mode // otherwise each router looks like the previous one, renamed
			l := newLeaseApp(own)
			l.consumer = mode
			l.postpone("orders", ordered("m1"), time.Microsecond)
			l.startInMode(mode, l.holdAfter)
			l.await("the commit", l.held.Load)

			// This store is not the router's, as in another process.
			kept, _, err := inboxtest.Protocol(l.store).Behind(t.Context(), delivery.Postponed{Key: inbox.Key{Consumer: mode, MessageID: "m2"}, Topic: "orders", OrderingKey: "o1"})
			require.NoError(t, err)
			require.False(t, kept)
			require.Zero(t, l.stored().Leased)

			l.counter.renewals.Store(0)
			all = append(all, l)
		}

		for _, l := range all {
			l.await("two renewals", func() bool { return l.counter.renewals.Load() >= 2 })
			l.release()
			require.Equal(t, []string{"m1"}, l.finish(), l.consumer)
			l.requireNoAlarm()
		}
	})
}

func TestB4_NackOfAProcessedRetryLosesNoLease(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.postpone("orders", ordered("m1"), time.Microsecond)
		subscriber := a.subscriber()
		messages, err := subscriber.Subscribe(t.Context(), "orders")
		require.NoError(t, err)

		m := <-messages
		key := inbox.Key{Consumer: "billing", MessageID: "m1"}
		require.NoError(t, a.store.UnitOfWork().Do(m.Context(), func(ctx context.Context) error {
			_, err := a.store.TryBegin(ctx, key)
			return err
		}))

		require.NoError(t, inboxtest.Protocol(a.store).Retire(t.Context(), key))
		m.Nack()
		require.NoError(t, subscriber.Close())
		require.False(t, a.log.Has("error", "the lease was lost"))
	})
}

// A renewal skips the row that the transaction of a dead hook locks.
func TestB4_DeadHookLosesNoLease(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		l := newLeaseApp(a)
		l.handler = func(*message.Message) error { return middleware.Permanent(errDown) }
		l.cfg.OnDead = func(ctx context.Context, _ inbox.Dead) error { l.hold(ctx); return nil }
		l.postpone("orders", ordered("m1"), time.Microsecond)
		l.start()
		l.await("the hook", l.held.Load)
		l.awaitRenewal()

		l.release()
		require.Empty(t, l.finish())
		require.Len(t, l.dead(), 1)
		l.requireNoAlarm()
	}, "postgres", "mariadb") // on SQLite, the renewal waits for the transaction
}

func TestB4_LostLeaseIsReported(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		l := newLeaseApp(a)
		l.cfg.Accepted.Lease = time.Second
		l.accept(msg("m1"))
		l.postpone("orders", msg("m2"), time.Microsecond)
		var waiting atomic.Int32
		released := make(chan struct{})
		release := sync.OnceFunc(func() { close(released) })
		defer release()

		l.start(before(func(*message.Message) error { waiting.Add(1); <-released; return nil }))
		testutil.EventuallyEqual(l.t, "both deliveries", 2, waiting.Load, beforeDeadline)
		_, err := l.db.ExecContext(t.Context(), "UPDATE inbox_stored SET lease_token = 'taken over'")
		require.NoError(t, err)

		l.await("a report for each queue", func() bool {
			return l.log.Has("error", "inbox_lease_renewal_failed", "(seq "+l.seq("m1")+")") &&
				l.log.Has("error", "inbox_lease_renewal_failed", "(seq "+l.seq("m2")+")")
		})
	})
}

func (l *leaseApp) seq(id string) (seq string) {
	require.NoError(l.t, l.db.QueryRowContext(l.t.Context(), "SELECT seq FROM inbox_stored WHERE message_id = '"+id+"'").Scan(&seq))
	return seq
}
