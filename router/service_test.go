package router_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A6: two services that share a database and a handler name each handle every event. Messages processed before an
// earlier release switched to Service are not handled again.
func TestA6_ServicesOnOneDatabase(t *testing.T) {
	db := openSQLite(t)

	// run delivers the messages to a new router of the service, and returns how many of them its handler receives.
	isNew := false
	run := func(service string, ids ...string) int64 {
		work := uow.New(uow.SQLX(db), dialect.SQLite)
		b := newBench(t, withSQLInbox(work), func(c *router.Config) {
			c.Service = service
			c.NewService = isNew
			c.Name = service
		})

		var runs atomic.Int64
		in := make(chan *message.Message)
		b.AddConsumerHandler("mail", "orders", fake.Subscriber(in), func(*message.Message) error {
			runs.Add(1)
			return nil
		})

		stop := testutil.Run(t, b)
		for _, id := range ids {
			msg := message.NewMessage(id, nil)
			in <- msg
			testutil.Receive(t, "the message's ack", msg.Acked())
		}

		stop()
		return runs.Load()
	}

	switchTo := func(consumer string) { recordSwitch(t, uow.New(uow.SQLX(db), dialect.SQLite), consumer) }

	require.EqualValues(t, 2, run("", "a", "b"))
	switchTo("billing/mail")
	require.EqualValues(t, 0, run("billing", "a", "b"), "handled before")
	require.EqualValues(t, 1, run("billing", "b", "c"))
	require.EqualValues(t, 1, run("", "c"), "another service, which has no name")
	require.EqualValues(t, 1, run("billing", "d"))
	switchTo("shipping/mail")
	require.EqualValues(t, 0, run("shipping", "a", "b"))
	require.EqualValues(t, 1, run("shipping", "e"))
	require.EqualValues(t, 1, run("billing", "e"))

	isNew = true
	require.EqualValues(t, 2, run("statistics", "a", "b"), "others have handled them")
	require.EqualValues(t, 0, run("statistics", "a", "b"))
}

// A12: if a middleware copies a message without its context, the error names the fix even when Service is set.
func TestA12_MiddlewareThatForgetsTheContextOfAService(t *testing.T) {
	work := uow.New(uow.SQLX(openSQLite(t)), dialect.SQLite)
	b := newBench(t, withSQLInbox(work), func(c *router.Config) { c.Service = "shop" })

	b.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) { return next(msg.Copy()) }
	})
	in := make(chan *message.Message)
	b.AddConsumerHandler("mail", "orders", fake.Subscriber(in), doNothing)

	testutil.Run(t, b)
	in <- message.NewMessage("a", nil)
	b.awaitLog(t, "error", "Handler failed", "copied.SetContext(msg.Context())")
}

// recordSwitch records that an earlier release has given consumer its prefix.
func recordSwitch(t *testing.T, work *uow.UnitOfWork, consumer string) {
	time.Sleep(2 * time.Millisecond) // SQLite's clock has millisecond resolution
	require.NoError(t, inboxtest.RecordSwitch(t.Context(), work, consumer))
}

// openSQLite returns a new, migrated database.
func openSQLite(t *testing.T) *sqlx.DB {
	const options = "?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)"
	db, err := sqlx.Open("sqlite", t.TempDir()+"/shared.db"+options)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	require.NoError(t, migrate.Up(t.Context(), db.DB, dialect.SQLite))
	return db
}
