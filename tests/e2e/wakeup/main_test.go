// Package wakeup_test checks how a process learns of the rows that other processes commit:
// notifications and the shared poll.
package wakeup_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/lib/pq"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

const never = 1000 * time.Hour // a poll interval that leaves only notifications

// open returns a pool of one connection, which a listener must not take.
func open(t *testing.T, driverName, dsn string) *sql.DB {
	db, err := sql.Open(driverName, dsn)
	require.NoError(t, err)
	return single(t, db)
}

func single(t *testing.T, db *sql.DB) *sql.DB {
	db.SetMaxOpenConns(1)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

func openPgx(t *testing.T, dsn string) *pgxpool.Pool {
	cfg, err := pgxpool.ParseConfig(dsn)
	require.NoError(t, err)
	cfg.MaxConns = 1
	pool, err := pgxpool.NewWithConfig(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(pool.Close)
	return pool
}

var drivers = map[string]func(t *testing.T, dsn string) uow.Beginner{
	"pq":      func(t *testing.T, dsn string) uow.Beginner { return uow.SQL(open(t, "postgres", dsn)) },
	"pgx_sql": func(t *testing.T, dsn string) uow.Beginner { return uow.SQL(open(t, "pgx", dsn)) },
	"pgx":     func(t *testing.T, dsn string) uow.Beginner { return pgxuow.Pool(openPgx(t, dsn)) },
	"wrapped_pq": func(t *testing.T, dsn string) uow.Beginner {
		connector, err := pq.NewConnector(dsn)
		require.NoError(t, err)
		return uow.SQL(single(t, sql.OpenDB(tracing{connector})))
	},
}

// tracing wraps each connection, as tracing libraries do.
type tracing struct{ driver.Connector }

type fullConn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ExecerContext
	driver.QueryerContext
}

type tracedConn struct{ fullConn }

func (c tracing) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return tracedConn{conn.(fullConn)}, nil
}

// openAdmin returns a Postgres pool for the test's own use.
func openAdmin(t *testing.T, dsn string) *sql.DB {
	db := open(t, "postgres", dsn)
	db.SetMaxOpenConns(4)
	return db
}

const listening = `FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'LISTEN %'`

func countListeners(t *testing.T, db *sql.DB) (n int) {
	assert.NoError(t, db.QueryRowContext(t.Context(), `SELECT count(*) `+listening).Scan(&n))
	return n
}

func awaitListeners(t *testing.T, db *sql.DB, n int) {
	t.Helper()
	testutil.EventuallyEqual(t, "the listening sessions", n, func() int { return countListeners(t, db) })
}

// service is a router with a forwarder and the handler "billing".
type service struct {
	t    *testing.T
	log  *watermill.CaptureLoggerAdapter
	seen chan string // the IDs of the handled and the published messages
	stop func()
}

func (s *service) Publish(_ string, msgs ...*message.Message) error {
	for _, msg := range msgs {
		s.seen <- msg.UUID
	}
	return nil
}

func (*service) Close() error { return nil }

func startService(t *testing.T, work *uow.UnitOfWork, poll time.Duration) *service {
	s := &service{t: t, log: watermill.NewCaptureLogger(), seen: make(chan string, 100)}
	r, err := router.New(router.Config{
		Inbox: inboxstore.New(work), Outbox: outboxstore.New(work), Publisher: s, EnableInbox: router.On,
		Accepted: inboxstore.SubscriberConfig{Poll: poll}, Forwarder: outboxstore.ForwarderConfig{Poll: poll},
	}, s.log)
	require.NoError(t, err)

	r.AddConsumerHandler("billing", "orders", gochannel.NewGoChannel(gochannel.Config{}, nil), func(msg *message.Message) error {
		return uow.AfterCommit(msg.Context(), func() { s.seen <- msg.UUID })
	})
	s.stop = testutil.Run(t, r)

	return s
}

func (s *service) await(ids ...string) {
	s.t.Helper()

	var got []string
	progress := testutil.Showing(func() string { return fmt.Sprintf("want %v, got %v", ids, got) })
	for range ids {
		got = append(got, testutil.Receive(s.t, "the service to wake up", s.seen, progress))
	}

	require.ElementsMatch(s.t, ids, got)
}

// awaitEvent returns the fields of the first log line with the event.
func (s *service) awaitEvent(event string) (fields watermill.LogFields) {
	s.t.Helper()

	testutil.Eventually(s.t, "the event "+event, func() bool {
		for _, line := range s.log.Captured()[watermill.InfoLogLevel] {
			fields = line.Fields
			if fields["event"] == event {
				return true
			}
		}
		return false
	}, testutil.Showing(func() string { return fmt.Sprint(s.log.Captured()) }))

	return fields
}

// producer has its own stores, as another process would.
type producer struct {
	t      *testing.T
	inbox  *inboxstore.Store
	outbox *outboxstore.Store
}

func newProducer(t *testing.T, work *uow.UnitOfWork) producer {
	return producer{t, inboxstore.New(work), outboxstore.New(work)}
}

func envelope(id, orderingKey string) outboxstore.Envelope {
	return outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(id, []byte("{}")), OrderingKey: orderingKey}
}

func (p producer) accept(e outboxstore.Envelope) {
	_, err := p.inbox.AcceptOwn(p.t.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: e})
	require.NoError(p.t, err)
}

func (p producer) append(e outboxstore.Envelope) {
	_, err := p.outbox.AppendOwn(p.t.Context(), e)
	require.NoError(p.t, err)
}

// exchange sends several messages in turn, since a claim at startup could find the first.
func (p producer) exchange(s *service, prefix string) {
	p.t.Helper()
	for _, key := range []string{"", "z", "a", "z"} {
		id := prefix + watermill.NewShortUUID()
		p.accept(envelope("accepted-"+id, key))
		s.await("accepted-" + id)
		p.append(envelope("appended-"+id, key))
		s.await("appended-" + id)
	}
}
