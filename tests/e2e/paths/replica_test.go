//go:build extended

package paths_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A replica is a process of the application.
type replica struct {
	inbox  *inboxstore.Store
	outbox *outboxstore.Store
	link   *link
	stop   func()
}

// These stores skip the schema check at startup, which takes longer than a scenario.
type (
	uncheckedInbox  struct{ *inboxstore.Store }
	uncheckedOutbox struct {
		*outboxstore.Store
		timesOut *atomic.Bool
	}
)

func (uncheckedInbox) Check(context.Context) error  { return nil }
func (uncheckedOutbox) Check(context.Context) error { return nil }

func (o uncheckedOutbox) Stage(ctx context.Context, topic string, messages ...*message.Message) error {
	if o.timesOut.Swap(false) {
		return context.DeadlineExceeded
	}
	return o.Store.Stage(ctx, topic, messages...)
}

// start starts a replica, which receives the broker's unacked messages and the story's further steps.
func (c *cell) start() {
	p := &replica{link: &link{Beginner: c.db.Beginner}}
	beginner := c.db.Beginner
	if c.unreliable { // a link hides most of the driver's optional methods
		beginner = p.link
	}

	work := uow.New(beginner, c.db.Dialect)
	p.inbox = inboxstore.New(work)
	p.outbox = outboxstore.New(work)
	c.config.Inbox = uncheckedInbox{p.inbox}
	c.config.Outbox = uncheckedOutbox{Store: p.outbox, timesOut: &c.outboxTimesOut}

	cfg := c.config
	cfg.AcceptWarnings = append(slices.Clip(cfg.AcceptWarnings), "middleware_misses_output") // see application.middleware
	if c.broker.discards {
		cfg.AcceptWarnings = append(cfg.AcceptWarnings, "subscriber_discards_nacks")
	}
	r, err := router.New(cfg, c.log)
	require.NoError(c.t, err)

	handler := c.addHandler(r, p)
	handler.AddMiddleware(c.outermost...)
	handler.AddMiddleware(c.middleware(p))

	running, err := testutil.Start(context.Background(), r)
	require.NoError(c.t, err)

	p.stop = sync.OnceFunc(func() {
		// Close can fail if the shutdown interrupts a handler.
		if err := running.Close(); err != nil {
			c.t.Log("shutdown:", err)
		}
	})

	c.replica = p
	c.replicas = append(c.replicas, p)
}

func (c *cell) addHandler(r *router.Router, p *replica) *message.Handler {
	settings := c.subscriber
	if c.mode.leased() {
		settings.Lease = c.config.Accepted.Lease
	}

	subscriber := router.Configure(c.broker.asSubscriber(), settings)
	if c.path.throttled {
		r.AddConsumerHandler("intake", topic, subscriber, c.intake(p))

		limits := throttle.Config{Consumer: consumer, Total: throttle.Rule{Running: 4}}
		throttled, err := throttle.NewSubscriber(p.inbox, limits)
		require.NoError(c.t, err)
		subscriber = router.Configure(throttled, c.mode.config)
	}

	if c.scenario.usesProcessor {
		return c.addProcessor(r, p, subscriber)
	}

	if c.mode.batch {
		batch := router.BatchConfig{MaxMessages: 2, Wait: c.slack() / 20, PublishTopic: returned}
		return r.AddBatchHandler(consumer, topic, subscriber, batch, c.handleBatch)
	}

	return r.AddHandler(consumer, topic, subscriber, returned, nil, c.handle)
}

// intake returns the handler that passes the broker's messages to the throttled consumer.
func (c *cell) intake(p *replica) message.NoPublishHandlerFunc {
	inUnitOfWork := func(ctx context.Context, fn func(context.Context) error) error {
		if fn == nil {
			return nil
		}
		return p.inbox.UnitOfWork().Do(ctx, fn)
	}

	intake := throttle.Intake(p.inbox, consumer, func(e *outboxstore.Envelope) error {
		e.OrderingKey = c.orderingKey(e.Message)
		return inUnitOfWork(e.Message.Context(), c.inIntake)
	})

	return func(msg *message.Message) error {
		if err := intake(msg); err != nil {
			return err
		}
		return inUnitOfWork(msg.Context(), c.afterIntake)
	}
}

func (c *cell) stopAll() {
	for _, p := range c.replicas {
		p.stop()
	}
}

// A link is a replica's connection to the database, which can freeze or break.
type link struct {
	uow.Beginner
	frozen sync.RWMutex // each transaction holds the read lock
	breaks atomic.Pointer[breakage]

	unreachable atomic.Bool // pings fail
}

// A breakage replaces the commit that follows a call of the handler.
type breakage struct {
	after  *call
	commit func(uow.Conn) error
}

func (l *link) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	l.frozen.RLock()
	conn, err := l.Beginner.Begin(ctx, opts)
	if err != nil {
		l.frozen.RUnlock()
		return nil, err
	}
	return &linkConn{Conn: conn, link: l, visit: visitIn(ctx), end: sync.OnceFunc(l.frozen.RUnlock)}, nil
}

func (l *link) Ping(ctx context.Context) error {
	if l.unreachable.Load() {
		return driver.ErrBadConn
	}
	return l.Beginner.Ping(ctx)
}

func (l *link) Look(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	return l.Beginner.(uow.Looker).Look(ctx, query, args...)
}

type linkConn struct {
	uow.Conn
	link  *link
	visit *visit
	end   func()
}

func (c *linkConn) Commit(ctx context.Context) error {
	defer c.end()

	b := c.link.breaks.Load()
	followsCall := b != nil && (b.after.tx == c.Native() || b.after.visit == c.visit)
	if followsCall && c.link.breaks.CompareAndSwap(b, nil) {
		return b.commit(c.Conn)
	}
	return c.Conn.Commit(ctx)
}

func (c *linkConn) Rollback(ctx context.Context) error {
	defer c.end()
	return c.Conn.Rollback(ctx)
}
