package router_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// longTimeout is the timeout for expected events. It is long because a loaded machine can stall for seconds.
const longTimeout = time.Minute

// bench is a router with stores on a private database, and a GoChannel. The GoChannel is wrapped, so that the router
// treats it as an external broker.
type bench struct {
	*router.Router
	cfg    router.Config
	log    *testlog.Logger
	broker *gochannel.GoChannel
	inbox  *inboxstore.Store
	outbox *outboxstore.Store
}

// wrapped hides the transport's type.
type wrapped struct{ message.Subscriber }

// newBench returns a bench whose router has not started. Each function of change modifies its configuration.
func newBench(t *testing.T, change ...func(*router.Config)) *bench {
	return newBenchOn(t, testdb.New(t).Work, change...)
}

// newBenchOn is like newBench, for the database of work. Most of a router's cost is in the first use of its database,
// so a test that starts many routers should share one.
func newBenchOn(t *testing.T, work *uow.UnitOfWork, change ...func(*router.Config)) *bench {
	b := prepareBenchOn(work, change...)
	r, err := router.New(b.cfg, b.log)
	require.NoError(t, err)
	b.Router = r

	t.Cleanup(func() {
		require.NoError(t, r.Close())
		require.NoError(t, b.broker.Close())
	})

	return b
}

// prepareBench returns a bench without a router, for a test that calls router.New itself.
func prepareBench(t *testing.T, change ...func(*router.Config)) *bench {
	return prepareBenchOn(testdb.New(t).Work, change...)
}

func prepareBenchOn(work *uow.UnitOfWork, change ...func(*router.Config)) *bench {
	b := &bench{
		log: testlog.New(), inbox: inboxstore.New(work), outbox: outboxstore.New(work),
		broker: gochannel.NewGoChannel(gochannel.Config{}, nil),
	}

	b.cfg = router.Config{
		UnitOfWork: work, Inbox: b.inbox, Outbox: b.outbox, Publisher: b.broker,
		Retry: router.Retry{Tries: 1}, CloseTimeout: longTimeout,
	}

	for _, c := range change {
		c(&b.cfg)
	}

	return b
}

// subscriber returns the bench's broker as an external broker, for which the inbox is on by default.
func (b *bench) subscriber() message.Subscriber { return wrapped{b.broker} }

// listDead returns the dead messages of all consumers.
func (b *bench) listDead(t *testing.T) []inboxstore.DeadRow {
	t.Helper()
	rows, err := b.inbox.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	return rows
}

// storedCounts returns the numbers of the consumer's stored messages, by state.
func (b *bench) storedCounts(t *testing.T, consumer string) inboxstore.Stored {
	t.Helper()
	stored, err := b.inbox.Stored(t.Context(), consumer)
	require.NoError(t, err)
	return stored
}

// awaitOneDead waits until exactly one dead message matches the filter, and returns it.
func (b *bench) awaitOneDead(t *testing.T, filter inboxstore.DeadFilter) inboxstore.DeadRow {
	t.Helper()

	var rows []inboxstore.DeadRow
	testutil.EventuallyEqual(t, "one dead message", 1, func() int {
		var err error
		rows, err = b.inbox.ListDead(t.Context(), filter)
		require.NoError(t, err)
		return len(rows)
	}, testutil.Showing(b.log.String))

	return rows[0]
}

// awaitLog waits for a line at the level that contains all of parts.
func (b *bench) awaitLog(t *testing.T, level string, parts ...string) {
	t.Helper()
	what := fmt.Sprintf("an %s line with %q", level, parts)
	testutil.Eventually(t, what, func() bool { return b.log.Has(level, parts...) }, testutil.Showing(b.log.String))
}

// publish sends a message with the payload "{}" through the broker.
func (b *bench) publish(t *testing.T, topic, id string) {
	require.NoError(t, b.broker.Publish(topic, message.NewMessage(id, []byte("{}"))))
}

// withoutOutbox removes the outbox and the forwarder's publisher from a configuration.
func withoutOutbox(cfg *router.Config) {
	cfg.Outbox = nil
	cfg.Publisher = nil
}

// withSQLInbox replaces the stores of a configuration with an inbox in the tables of work.
func withSQLInbox(work *uow.UnitOfWork) func(*router.Config) {
	return func(c *router.Config) {
		c.UnitOfWork = work
		c.Inbox = inboxstore.New(work)
		withoutOutbox(c)
	}
}

// inLeasedMode makes the subscriber's handler run outside a transaction. SQLite has one writer, so only such a handler
// lets other messages run while it waits.
func inLeasedMode(subscriber message.Subscriber) message.Subscriber {
	return router.Configure(subscriber, router.SubscriberConfig{Mode: router.Leased})
}

func doNothing(*message.Message) error { return nil }

func alwaysFail(*message.Message) error { return errPlanned }

func ignoreBatch(context.Context, []*message.Message) ([]*message.Message, error) {
	return nil, nil
}

// sendIDTo returns a handler that sends the ID of each message to ids.
func sendIDTo(ids chan<- string) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		ids <- msg.UUID
		return nil
	}
}

// noTransaction is a Joiner that finds no transaction.
func noTransaction(context.Context) (uow.Joined, bool) { return uow.Joined{}, false }
