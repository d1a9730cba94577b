package wakeup_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	_ "github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/premigrated"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

func openSQLite(t *testing.T) *sql.DB {
	db := open(t, "sqlite", "file:"+filepath.Join(t.TempDir(), "app.db")+"?_txlock=immediate&_pragma=busy_timeout(30000)")
	require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))
	return db
}

// counting counts transactions. It hides Look, so that every query needs one.
type counting struct {
	uow.Beginner
	begun *atomic.Int64
}

func (c counting) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	c.begun.Add(1)
	return c.Beginner.Begin(ctx, opts)
}

// idleRouter starts a router whose handlers are named "0", "1" and so on. It returns the IDs of the
// handled messages, and the router's count of transactions.
func idleRouter(t *testing.T, db *sql.DB, handlers int) (handled chan string, begun *atomic.Int64) {
	handled = make(chan string, handlers)
	begun = new(atomic.Int64)
	work := uow.New(counting{uow.SQL(db), begun}, dialect.SQLite)
	broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
	r, err := router.New(router.Config{Inbox: inboxstore.New(work), EnableInbox: router.On, EnableOutbox: router.Off}, nil)
	require.NoError(t, err)

	for i := range handlers {
		r.AddConsumerHandler(strconv.Itoa(i), "orders", broker, func(msg *message.Message) error {
			handled <- msg.UUID
			return nil
		})
	}

	testutil.Run(t, r)
	return handled, begun
}

func TestC14_IdleHandlersShareOnePoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const handlers, seconds, poll = 25, 30, 5 * time.Second
		db := openSQLite(t)
		handled, begun := idleRouter(t, db, handlers)
		time.Sleep(2 * poll)
		before := begun.Load()

		time.Sleep(seconds * time.Second)
		require.Less(t, begun.Load()-before, int64(seconds), "polling each queue would take 200 transactions")

		other := inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite))
		for _, consumer := range []string{"3", "17", "24"} {
			_, err := other.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: consumer, Envelope: envelope(consumer, "")})
			require.NoError(t, err)
		}

		time.Sleep(poll)
		synctest.Wait()
		require.Len(t, handled, 3)
	})
}

// isPoll recognizes SQLite's poll statement.
func isPoll(query string) bool { return strings.HasPrefix(query, "SELECT g.key + 1") }

// stalling blocks the shared poll until end is closed, as lib/pq does on a dead connection.
type stalling struct {
	uow.Beginner
	end chan struct{}
}

func (s stalling) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	conn, err := s.Beginner.Begin(ctx, opts)
	if err != nil {
		return nil, err
	}
	return stallingConn{conn, s.end}, nil
}

type stallingConn struct {
	uow.Conn
	end chan struct{}
}

func (c stallingConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	if isPoll(query) {
		<-c.end
	}
	return c.Conn.Query(ctx, query, args...)
}

func TestC14_StalledPollBlocksNeitherDeliveryNorClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := openSQLite(t)
		end := make(chan struct{})
		db.SetMaxOpenConns(2)
		defer close(end)
		store := inboxstore.New(uow.New(stalling{uow.SQL(db), end}, dialect.SQLite))
		subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{})
		require.NoError(t, err)
		messages, err := subscriber.Subscribe(t.Context(), "billing")
		require.NoError(t, err)
		time.Sleep(1500 * time.Millisecond)

		newProducer(t, uow.New(uow.SQL(db), dialect.SQLite)).accept(envelope("1", ""))
		(<-messages).Ack()

		closed := make(chan error, 1)
		go func() { closed <- subscriber.Close() }()
		time.Sleep(5 * time.Second)
		require.Len(t, closed, 1)
	})
}

// blind makes the shared poll return no queue.
type blind struct{ uow.Beginner }

func (b blind) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	conn, err := b.Beginner.Begin(ctx, opts)
	if err != nil {
		return nil, err
	}
	return blindConn{conn}, nil
}

type blindConn struct{ uow.Conn }

func (c blindConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	if isPoll(query) {
		args = []any{"[]"}
	}
	return c.Conn.Query(ctx, query, args...)
}

func TestC14_QueueThatThePollMissesIsDelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := openSQLite(t)
		subscriber, err := inboxstore.NewSubscriber(inboxstore.New(uow.New(blind{uow.SQL(db)}, dialect.SQLite)), inboxstore.SubscriberConfig{})
		require.NoError(t, err)
		defer func() { require.NoError(t, subscriber.Close()) }()

		subscriptions := map[string]<-chan *message.Message{}
		for _, consumer := range []string{"billing", "ledger"} {
			subscriptions[consumer], err = subscriber.Subscribe(t.Context(), consumer)
			require.NoError(t, err)
		}

		synctest.Wait() // the claims at startup have finished

		other := inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite))
		for consumer, messages := range subscriptions {
			_, err := other.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: consumer, Envelope: envelope("1", "")})
			require.NoError(t, err)

			testutil.Receive(t, "the delivery to "+consumer, messages).Ack()
		}
	})
}

func TestC14_PollReturnsEveryQueueWithAClaimableRow(t *testing.T) {
	t.Parallel()

	t.Run("sqlite", func(t *testing.T) { checkPoll(t, openSQLite(t), dialect.SQLite) })
	t.Run("postgres", func(t *testing.T) { checkPoll(t, openAdmin(t, premigrated.PostgresDSN(t)), dialect.Postgres) })

	t.Run("mariadb", func(t *testing.T) {
		db, err := mysqluow.Open(servicetest.MySQLDSN(t))
		require.NoError(t, err)
		require.NoError(t, migrate.Up(t.Context(), single(t, db), dialect.MySQL))
		checkPoll(t, db, dialect.MySQL)
	})
}

func checkPoll(t *testing.T, db *sql.DB, d dialect.Dialect) {
	ctx := t.Context()
	work := uow.New(uow.SQL(db), d)

	names := []string{"empty"}
	want := []string{}
	add := func(name string, due bool, lease time.Duration, envelopes ...outboxstore.Envelope) {
		names = append(names, name)
		if due {
			want = append(want, name)
		}

		queue := queuetest.Inbox(work, name)
		_, err := queue.AppendOwn(ctx, envelopes...)
		require.NoError(t, err)

		if lease > 0 {
			claimed, err := queue.Claim(ctx, outboxstore.ClaimRequest{Owner: "test", Limit: 1, Lease: lease})
			require.NoError(t, err)
			require.Len(t, claimed, 1)
		}
	}

	scheduled := func(id, key string) outboxstore.Envelope {
		e := envelope(id, key)
		e.DueAt = time.Now().Add(never)
		return e
	}

	for _, key := range []string{"", "z"} {
		add("expired"+key, true, time.Millisecond, envelope("1", key))
		add("running"+key, false, never, envelope("1", key))
		add("scheduled"+key, false, 0, scheduled("1", key))
		add(`Bestellung/"für" Köln <📦>`+key, true, 0, envelope("1", key))

		behind := []outboxstore.Envelope{envelope("due", key)}
		for i := range 120 {
			behind = append(behind, scheduled(strconv.Itoa(i), fmt.Sprint("a", i)))
		}

		add("crowded"+key, true, 0, behind...)

		// A keyed retry can be claimed early if its message was processed meanwhile.
		add(rowformat.RetryQueue("retrying"+key), key != "", 0, scheduled("1", key))
	}

	statements, err := d.Load("inbox_subscriber.sql")
	require.NoError(t, err)
	list, err := json.Marshal(names)
	require.NoError(t, err)

	time.Sleep(2 * time.Millisecond) // at least the short lease

	var got []string
	require.NoError(t, work.Do(ctx, func(ctx context.Context) error {
		conn, err := backend.Of(work).StoreConn(ctx)
		require.NoError(t, err)
		rows, err := conn.Query(ctx, statements["list_due_queues"], string(list))
		require.NoError(t, err)
		defer func() { require.NoError(t, rows.Close()) }()

		for position := 0; rows.Next(); got = append(got, names[position-1]) {
			require.NoError(t, rows.Scan(&position))
		}

		return rows.Err()
	}, uow.ReadOnly()))

	require.ElementsMatch(t, want, got)
}
