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

// unreachableDatabase is a database that refuses every connection.
type unreachableDatabase struct{}

func (unreachableDatabase) Connect(context.Context) (driver.Conn, error) {
	return nil, errors.New("connection refused")
}

func (unreachableDatabase) Driver() driver.Driver { return nil }

// A14: startup fails if the database is unavailable, so the router consumes no messages that it cannot handle.
func TestA14_DatabaseThatIsAwayFailsTheStart(t *testing.T) {
	db := sql.OpenDB(unreachableDatabase{})
	defer db.Close()
	work := uow.New(uow.SQL(db), dialect.Postgres)
	r, err := router.New(router.Config{Inbox: inboxstore.New(work)}, nil)
	require.NoError(t, err)

	require.ErrorContains(t, r.Run(t.Context()), "the database is unavailable: connection refused")
}

// A14: startup rejects a handler that lacks a required inbox or publish topic.
func TestA14_HandlerThatNeedsWhatTheRouterLacks(t *testing.T) {
	t.Run("inbox", func(t *testing.T) {
		b := newBench(t, func(c *router.Config) { c.Inbox = nil })
		cfg := router.SubscriberConfig{EnableInbox: router.On}
		b.AddConsumerHandler("h", "in", router.Configure(b.subscriber(), cfg), doNothing)

		require.ErrorContains(t, b.Run(t.Context()), `handler "h": EnableInbox is on, but Config.Inbox is nil`)
	})

	t.Run("publish topic", func(t *testing.T) {
		const noTopic = ""
		b := newBench(t)
		b.AddHandler("h", "in", b.subscriber(), noTopic, b.broker, message.PassthroughHandler)

		require.ErrorContains(t, b.Run(t.Context()), `handler "h" has a publisher but no publish topic`)
	})
}

// A10: an outbox without a Publisher only logs a warning, because the forwarder may run in another process.
func TestA10_OutboxWithoutAForwarderIsWarnedOf(t *testing.T) {
	b := newBench(t, func(c *router.Config) { c.Publisher = nil })
	b.AddHandler("h", "in", b.subscriber(), "out", b.broker, message.PassthroughHandler)

	testutil.Run(t, b)
	require.Equal(t, 1, b.log.Count("error", "router has no Publisher for the outbox"))
}

// A10: a publish topic without an outbox or publisher fails the startup.
func TestA10_PublishTopicWithoutAnOutboxIsRejected(t *testing.T) {
	b := newBench(t, withoutOutbox)
	b.AddHandler("h", "in", b.subscriber(), "out", nil, message.PassthroughHandler)

	require.ErrorContains(t, b.failedStartup(t), "publish_topic_without_outbox")
	require.Equal(t, 1, b.log.Count("error", "handler has publish topic but no outbox", "consumer=h"))
}

// A14, A20: Close does not wait for an unresponsive database during startup.
func TestA14_A20_CloseWhileTheDatabaseIsSilent(t *testing.T) {
	asked := make(chan struct{}, 1)
	work := uow.New(unresponsiveDatabase{Beginner: uow.SQLX(openSQLite(t)), asked: asked}, dialect.SQLite)
	b := newBench(t, withSQLInbox(work))

	ended := make(chan error, 1)
	go func() { ended <- b.Run(context.WithoutCancel(t.Context())) }()
	testutil.Receive(t, "the ping", asked)

	require.NoError(t, b.Close())
	require.NoError(t, testutil.Receive(t, "the result of Run", ended))
	requireNeverRan(t, b.Router)
}

// unresponsiveDatabase is a database that does not answer.
type unresponsiveDatabase struct {
	uow.Beginner
	asked chan struct{}
}

func (s unresponsiveDatabase) Ping(ctx context.Context) error {
	s.asked <- struct{}{}
	<-ctx.Done()
	return context.Cause(ctx)
}
