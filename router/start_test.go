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
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// unreachable is a database that refuses every connection.
type unreachable struct{}

func (unreachable) Connect(context.Context) (driver.Conn, error) {
	return nil, errors.New("connection refused")
}
func (unreachable) Driver() driver.Driver { return nil }

// A14: a router does not take messages that it could not handle.
func TestA14_DatabaseThatIsAwayFailsTheStart(t *testing.T) {
	db := sql.OpenDB(unreachable{})
	defer db.Close()
	work := uow.New(uow.SQL(db), dialect.Postgres)
	r, err := router.New(router.Config{Inbox: inboxstore.New(work)}, nil)
	require.NoError(t, err)
	require.ErrorContains(t, r.Run(t.Context()), "the database is unavailable: connection refused")
}

// A14: a handler whose settings contradict the router's.
func TestA14_HandlerThatNeedsWhatTheRouterLacks(t *testing.T) {
	without := newBench(t, func(c *router.Config) { c.Inbox = nil })
	without.AddConsumerHandler("h", "in", router.Configure(without.subscriber(), router.SubscriberConfig{EnableInbox: router.On}), nothing)
	require.ErrorContains(t, without.Run(t.Context()), `handler "h": EnableInbox is on, but Config.Inbox is nil`)

	nowhere := newBench(t)
	nowhere.AddHandler("h", "in", nowhere.subscriber(), "", nowhere.broker, message.PassthroughHandler)
	require.ErrorContains(t, nowhere.Run(t.Context()), `handler "h" has a publisher but no publish topic`)
}

// A10: messages that are staged here and forwarded nowhere are warned of; a forwarder elsewhere is fine.
func TestA10_OutboxWithoutAForwarderIsWarnedOf(t *testing.T) {
	b := newBench(t, func(c *router.Config) { c.Publisher = nil })
	b.AddHandler("h", "in", b.subscriber(), "out", b.broker, message.PassthroughHandler)
	stopped := b.start(t, t.Context())
	require.Equal(t, 1, b.log.Count("error", "router has no Publisher for the outbox"))
	require.NoError(t, b.Close())
	require.NoError(t, stopped())
}

// A10: where a handler's messages could only be lost the start says so; one that never returns any is fine.
func TestA10_PublishTopicWithoutAnOutboxIsWarnedOf(t *testing.T) {
	b := newBench(t, func(c *router.Config) { c.Outbox, c.Publisher = nil, nil })
	b.AddHandler("h", "in", b.subscriber(), "out", nil, message.PassthroughHandler)
	stopped := b.start(t, t.Context())
	require.Equal(t, 1, b.log.Count("error", "handler has publish topic but no outbox", "consumer=h"))
	require.NoError(t, b.Close())
	require.NoError(t, stopped())
}

// A14, A20: Close does not wait for a database that says nothing while the router starts.
func TestA14_A20_CloseWhileTheDatabaseIsSilent(t *testing.T) {
	asked := make(chan bool, 1)
	work := uow.New(deaf{uow.SQLX(openSQLite(t)), asked}, dialect.SQLite)
	b := newBench(t, func(c *router.Config) {
		c.UnitOfWork, c.Inbox, c.Outbox, c.Publisher = work, inboxstore.New(work), nil, nil
	})
	ended := make(chan error, 1)
	go func() { ended <- b.Run(context.WithoutCancel(t.Context())) }()
	receive(t, asked)
	require.NoError(t, b.Close())
	require.ErrorIs(t, receive(t, ended), context.Canceled)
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
