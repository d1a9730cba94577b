package testdb_test

import (
	"context"
	"database/sql"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// service is a router with default settings, whose handler "billing" consumes the topic "orders".
type service struct {
	db    *testdb.DB
	bus   *gochannel.GoChannel
	inbox *inboxstore.Store
	runs  atomic.Int32
}

func startService(t *testing.T, handle message.NoPublishHandlerFunc) *service {
	s := &service{db: testdb.New(t), bus: gochannel.NewGoChannel(gochannel.Config{}, nil)}
	s.inbox = inboxstore.New(s.db.Work)

	cfg := router.Config{
		Inbox: s.inbox, Outbox: outboxstore.New(s.db.Work), Publisher: s.bus,
		EnableInbox: router.On, EnableOutbox: router.On,
	}
	r, err := router.New(cfg, watermill.NopLogger{})
	require.NoError(t, err)

	r.AddConsumerHandler("billing", "orders", s.bus, func(msg *message.Message) error {
		s.runs.Add(1)
		return handle(msg)
	})
	testutil.Run(t, r)
	return s
}

func (s *service) publish(t *testing.T, id string) {
	require.NoError(t, s.bus.Publish("orders", message.NewMessage(id, nil)))
}

func (s *service) processed(t *testing.T) (n int) {
	require.NoError(t, s.db.QueryRow("SELECT count(*) FROM inbox_messages WHERE consumer = 'billing'").Scan(&n))
	return n
}

func succeed(*message.Message) error { return nil }

func TestFourHoursExhaustTheRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startService(t, func(*message.Message) error { return errors.New("declined") })

		s.publish(t, "order-1")
		time.Sleep(4 * time.Hour)

		require.EqualValues(t, 21, s.runs.Load())
		dead, err := s.inbox.ListDead(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		require.Len(t, dead, 1)
	})
}

func TestIdleHourCostsFewUses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startService(t, succeed)
		time.Sleep(time.Minute)
		before := s.db.Uses()

		time.Sleep(time.Hour)

		require.Less(t, s.db.Uses()-before, int64(600), "only the purges remain; a poll per second would need 3,600")
	})
}

// A store on another unit of work does not wake the router, so only a poll can find its rows.
func TestPollFindsRowsAfterAnIdleHour(t *testing.T) {
	stores := map[string]func(context.Context, *uow.UnitOfWork, *message.Message) error{
		"outbox": func(ctx context.Context, work *uow.UnitOfWork, msg *message.Message) error {
			_, err := outboxstore.New(work).AppendOwn(ctx, outboxstore.Envelope{Topic: "orders", Message: msg})
			return err
		},
		"inbox": func(ctx context.Context, work *uow.UnitOfWork, msg *message.Message) error {
			publisher, err := inboxstore.NewPublisher(inboxstore.New(work), inboxstore.PublisherConfig{Own: true})
			if err != nil {
				return err
			}
			return publisher.Publish("billing", msg)
		},
	}

	for name, store := range stores {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startService(t, succeed)
				time.Sleep(time.Hour)

				msg := message.NewMessage("order-1", nil)
				delay.Message(msg, delay.For(time.Hour))
				require.NoError(t, store(t.Context(), uow.New(uow.SQL(s.db.DB), dialect.SQLite), msg))

				time.Sleep(time.Hour - 2*time.Second)
				require.Zero(t, s.runs.Load())

				time.Sleep(10 * time.Second)
				require.EqualValues(t, 1, s.runs.Load())
			})
		})
	}
}

func TestRenamedTablesAreAlwaysPolled(t *testing.T) {
	db := testdb.New(t)
	renamed := uow.New(uow.SQL(db.DB), dialect.SQLite.WithNames(dialect.Names{Outbox: "events"}))

	require.True(t, backend.Of(db.Work).IsIdle())
	require.False(t, backend.Of(renamed).IsIdle())
}

func TestSleepingHandlersTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startService(t, func(*message.Message) error {
			time.Sleep(10 * time.Second)
			return nil
		})

		for i := range 3 {
			s.publish(t, strconv.Itoa(i))
		}

		time.Sleep(15 * time.Second)
		require.Equal(t, 1, s.processed(t), "a read does not wait for the second handler")

		time.Sleep(20 * time.Second)
		require.Equal(t, 3, s.processed(t))
		require.EqualValues(t, 3, s.runs.Load())
	})
}

func TestWaitForTheTurnEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := testdb.New(t)
		first, err := db.Begin()
		require.NoError(t, err)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = db.BeginTx(ctx, nil)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		require.NoError(t, first.Rollback())
		require.NoError(t, db.Work.Do(t.Context(), func(context.Context) error { return nil }))
	})
}

func TestDatabasesAreSeparate(t *testing.T) {
	for range 2 {
		_, err := testdb.New(t).Exec("CREATE TABLE orders (id TEXT)")
		require.NoError(t, err)
	}
}

func TestHandlerGetsEitherTransactionType(t *testing.T) {
	err := testdb.New(t).Work.Do(t.Context(), func(ctx context.Context) error {
		_, sqlErr := uow.Tx[*sql.Tx](ctx)
		_, sqlxErr := uow.Tx[*sqlx.Tx](ctx)
		return errors.Join(sqlErr, sqlxErr)
	})

	require.NoError(t, err)
}

func TestClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := testdb.New(t)
		time.Sleep(time.Hour + time.Microsecond)

		var now, given int64
		var missing sql.NullInt64
		const query = "SELECT CAST(unixepoch('subsec') * 1000000 AS INTEGER), unixepoch('1970-01-02'), unixepoch(NULL)"
		require.NoError(t, db.QueryRow(query).Scan(&now, &given, &missing))

		require.Equal(t, time.Now().UnixMicro(), now)
		require.EqualValues(t, 24*60*60, given)
		require.False(t, missing.Valid)
	})
}

// The library's background work must wait for its turn in a way that lets the fake clock advance.
func TestHandlerSleepsBesideBackgroundWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failedOnce sync.Map
		s := startService(t, func(msg *message.Message) error {
			time.Sleep(4 * time.Minute)

			if _, hasFailed := failedOnce.LoadOrStore(msg.UUID, true); !hasFailed {
				return middleware.RetryIn(time.Minute, errors.New("busy"))
			}
			return nil
		})

		for i := range 3 {
			_, err := outboxstore.New(s.db.Work).AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(strconv.Itoa(i), nil)})
			require.NoError(t, err)
		}
		time.Sleep(time.Hour)

		require.Equal(t, 3, s.processed(t))
	})
}

func TestTransactionInsideAnotherFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		work := testdb.New(t).Work

		err := work.Do(t.Context(), func(context.Context) error {
			return work.Do(context.Background(), func(context.Context) error { return nil })
		})

		require.ErrorContains(t, err, "pass that callback's context to Do")
	})
}
