package router_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// unreachable is a database that refuses every connection.
type unreachable struct{}

func (unreachable) Connect(context.Context) (driver.Conn, error) {
	return nil, errors.New("connection refused")
}
func (unreachable) Driver() driver.Driver { return nil }

// A14: startup fails if the database is unavailable, so the router consumes no messages that it cannot handle.
func TestA14_DatabaseThatIsAwayFailsTheStart(t *testing.T) {
	db := sql.OpenDB(unreachable{})
	defer db.Close()
	work := uow.New(uow.SQL(db), dialect.Postgres)
	r, err := router.New(router.Config{Inbox: inboxstore.New(work)}, nil)
	require.NoError(t, err)
	require.ErrorContains(t, r.Run(t.Context()), "the database is unavailable: connection refused")
}

// A14: startup rejects a handler that lacks a required inbox or publish topic.
func TestA14_HandlerThatNeedsWhatTheRouterLacks(t *testing.T) {
	without := newBench(t, func(c *router.Config) { c.Inbox = nil })
	without.AddConsumerHandler("h", "in", router.Configure(without.subscriber(), router.SubscriberConfig{EnableInbox: router.On}), nothing)
	require.ErrorContains(t, without.Run(t.Context()), `handler "h": EnableInbox is on, but Config.Inbox is nil`)

	nowhere := newBench(t)
	nowhere.AddHandler("h", "in", nowhere.subscriber(), "", nowhere.broker, message.PassthroughHandler)
	require.ErrorContains(t, nowhere.Run(t.Context()), `handler "h" has a publisher but no publish topic`)
}

// A10: an outbox without a Publisher only logs a warning, because the forwarder may run in another process.
func TestA10_OutboxWithoutAForwarderIsWarnedOf(t *testing.T) {
	b := newBench(t, func(c *router.Config) { c.Publisher = nil })
	b.AddHandler("h", "in", b.subscriber(), "out", b.broker, message.PassthroughHandler)
	stop := testutil.Run(t, b)
	require.Equal(t, 1, b.log.Count("error", "router has no Publisher for the outbox"))
	stop()
}

// A10: a publish topic without an outbox or publisher only logs a warning, because the handler may never return messages.
func TestA10_PublishTopicWithoutAnOutboxIsWarnedOf(t *testing.T) {
	b := newBench(t, func(c *router.Config) {
		c.Outbox = nil
		c.Publisher = nil
	})

	b.AddHandler("h", "in", b.subscriber(), "out", nil, message.PassthroughHandler)
	stop := testutil.Run(t, b)
	require.Equal(t, 1, b.log.Count("error", "handler has publish topic but no outbox", "consumer=h"))

	stop()
}

// A14, A20: Close does not wait for an unresponsive database during startup.
func TestA14_A20_CloseWhileTheDatabaseIsSilent(t *testing.T) {
	asked := make(chan bool, 1)
	work := uow.New(deaf{uow.SQLX(openSQLite(t)), asked}, dialect.SQLite)
	b := newBench(t, func(c *router.Config) {
		c.Inbox = inboxstore.New(work)
		c.UnitOfWork = work
		c.Outbox = nil
		c.Publisher = nil
	})

	ended := make(chan error, 1)
	go func() { ended <- b.Run(context.WithoutCancel(t.Context())) }()
	testutil.Receive(t, "the ping", asked)
	require.NoError(t, b.Close())
	require.ErrorIs(t, testutil.Receive(t, "the result of Run", ended), context.Canceled)
}

// deaf is a database that does not answer.
type deaf struct {
	uow.Beginner
	asked chan bool
}

func (s deaf) Ping(ctx context.Context) error {
	s.asked <- true
	<-ctx.Done()
	return context.Cause(ctx)
}
