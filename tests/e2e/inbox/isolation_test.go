package inbox_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

// tally is a counter that loses concurrent updates at Read Committed.
type tally struct {
	db   *sqlx.DB
	work *uow.UnitOfWork
}

func newTally(t *testing.T, database string) tally {
	var c tally
	d := dialect.Postgres
	switch database {
	case "postgres":
		c.db, _ = fixture.OpenPostgresDSN(t)
	case "sqlite":
		c.db = fixture.OpenSQLite(t)
		d = dialect.SQLite
	case "mysql":
		db, err := mysqluow.Open(servicetest.MySQLDSN(t))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, db.Close()) })
		c.db = sqlx.NewDb(db, "mysql")
		d = dialect.MySQL
		require.NoError(t, migrate.Up(t.Context(), db, d))
	}

	c.db.SetMaxOpenConns(4)
	c.work = uow.New(uow.SQLX(c.db), d)
	c.db.MustExec(`CREATE TABLE tally (n int)`)
	c.db.MustExec(`INSERT INTO tally VALUES (0)`)

	return c
}

func (c tally) add(ctx context.Context, more int) error {
	return c.work.Do(ctx, func(ctx context.Context) error {
		tx, err := uow.Tx[*sqlx.Tx](ctx)
		if err != nil {
			return err
		}

		var n int
		if err := tx.GetContext(ctx, &n, `SELECT n FROM tally`); err != nil {
			return err
		}

		_, err = tx.ExecContext(ctx, tx.Rebind(`UPDATE tally SET n = ?`), n+more)
		return err
	}, uow.At(sql.LevelSerializable))
}

func (c tally) query(t *testing.T, query string) (n int) {
	require.NoError(t, c.db.Get(&n, query))
	return n
}

// start runs a handler that counts messages, and delivers each of n messages twice, concurrently.
func (c tally) start(t *testing.T, cfg router.Config, mode string, level sql.IsolationLevel, n int) *testlog.Logger {
	log := testlog.New()
	broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
	cfg.Inbox = inboxstore.New(c.work)
	cfg.Retry.Interval = time.Millisecond
	cfg.AcceptWarnings = append(cfg.AcceptWarnings, "database_can_lose_messages")
	r, err := router.New(cfg, log)
	require.NoError(t, err)

	settings := router.SubscriberConfig{EnableInbox: router.On, Isolation: level}
	if mode == "shared" {
		settings.Batch = 3
	}

	if mode == "batch" {
		r.AddBatchHandler("count", "orders", router.Configure(broker, settings), router.BatchConfig{MaxMessages: 3}, func(ctx context.Context, batch []*message.Message) ([]*message.Message, error) {
			return nil, c.add(ctx, len(batch))
		})
	} else {
		r.AddConsumerHandler("count", "orders", router.Configure(broker, settings), func(msg *message.Message) error { return c.add(msg.Context(), 1) })
	}

	testutil.Run(t, r)
	for i := range 2 * n {
		require.NoError(t, broker.Publish("orders", message.NewMessage(fixture.ID(i/2), nil)))
	}

	return log
}

const processedRows = `SELECT count(*) FROM inbox_messages WHERE state = 'p'`

func TestA26_HandlerRunsAtItsIsolationLevel(t *testing.T) {
	t.Parallel()

	const n = 12
	for _, name := range []string{"postgres/transactional", "postgres/shared", "postgres/batch", "mysql/transactional", "mysql/shared", "mysql/batch", "sqlite/transactional"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			database, mode, _ := strings.Cut(name, "/")
			c := newTally(t, database)
			log := c.start(t, router.Config{}, mode, sql.LevelSerializable, n)
			testutil.EventuallyEqual(t, "the processed messages", n, func() int {
				return c.query(t, processedRows)
			}, testutil.Within(4*fixture.Timeout), testutil.Showing(log.String))
			require.Equal(t, n, c.query(t, `SELECT n FROM tally`))
			require.NotContains(t, log.String(), "isolation_level_ignored")
		})
	}
}

func TestA26_AcceptedStricterNestedLevelIsLoggedOnce(t *testing.T) {
	t.Parallel()

	for _, name := range []string{"postgres/transactional", "postgres/shared", "postgres/batch", "mysql/transactional"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			database, mode, _ := strings.Cut(name, "/")
			c := newTally(t, database)
			cfg := router.Config{AcceptWarnings: []string{"isolation_level_ignored"}}
			log := c.start(t, cfg, mode, sql.LevelDefault, 4)
			testutil.EventuallyEqual(t, "the processed messages", 4, func() int {
				return c.query(t, processedRows)
			}, testutil.Showing(log.String))
			require.Equal(t, 1, log.Count("info", "isolation_level_ignored", "consumer=count", "asked=Serializable", "level=Read Committed", "SubscriberConfig.Isolation"), "%s", log)
		})
	}
}

func TestA26_StricterNestedLevelFailsTheDelivery(t *testing.T) {
	t.Parallel()
	c := newTally(t, "postgres")
	cfg := router.Config{Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour}}}
	log := c.start(t, cfg, "transactional", sql.LevelRepeatableRead, 1)
	testutil.EventuallyEqual(t, "the stored message", 1, func() int {
		return c.query(t, `SELECT count(*) FROM inbox_stored`)
	}, testutil.Showing(log.String))
	require.Zero(t, c.query(t, processedRows))
	require.Zero(t, c.query(t, `SELECT n FROM tally`))
	require.Contains(t, log.String(), "asks for the level Serializable, but would run at Repeatable Read")
}

func TestA26_StricterNestedLevelFailsOutsideAHandler(t *testing.T) {
	t.Parallel()

	for _, database := range []string{"postgres", "mysql"} {
		t.Run(database, func(t *testing.T) {
			t.Parallel()

			c := newTally(t, database)
			addIgnoringError := func(ctx context.Context) error {
				_ = c.add(ctx, 1)
				return nil
			}

			require.ErrorContains(t, c.work.Do(t.Context(), addIgnoringError), "uow.At")
			require.Zero(t, c.query(t, `SELECT n FROM tally`))

			require.NoError(t, c.work.Do(t.Context(), addIgnoringError, uow.At(sql.LevelSerializable)))
			require.Equal(t, 1, c.query(t, `SELECT n FROM tally`))
		})
	}
}

func TestA26_InvalidIsolationLevel(t *testing.T) {
	t.Parallel()

	store := inboxstore.New(testdb.New(t).Work)
	for problem, cfg := range map[string]router.SubscriberConfig{
		"Isolation must be sql.LevelReadCommitted": {Isolation: sql.LevelLinearizable},
		"Isolation cannot be used in leased mode":  {Isolation: sql.LevelSerializable, Mode: router.Leased, EnableInbox: router.On},
	} {
		r, err := router.New(router.Config{Inbox: store}, nil)
		require.NoError(t, err)
		r.AddConsumerHandler("count", "orders", router.Configure(gochannel.NewGoChannel(gochannel.Config{}, nil), cfg), func(*message.Message) error { return nil })
		require.ErrorContains(t, r.Run(t.Context()), problem)
	}

	onMySQL := middleware.ChainConfig{Inbox: inboxstore.New(newTally(t, "mysql").work)}
	onMySQL.Transaction.Isolation = sql.LevelRepeatableRead
	require.ErrorContains(t, onMySQL.Validate(), "Transaction.Isolation cannot be Repeatable Read on MySQL")
}

// A stored message's lease is renewed while its handler runs, and its dead hook shares the handler's code.
func TestA26_RetriesOutputAndDeadHook(t *testing.T) {
	t.Parallel()

	const n = 8
	for _, name := range []string{"postgres/transactional", "postgres/shared", "mysql/transactional", "mysql/shared"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			database, mode, _ := strings.Cut(name, "/")
			c := newTally(t, database)
			log := testlog.New()
			broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
			r, err := router.New(router.Config{
				Inbox: inboxstore.New(c.work), Outbox: outboxstore.New(c.work), Publisher: broker,
				Retry:    router.Retry{Tries: 1, Pauses: []time.Duration{time.Millisecond, time.Millisecond, time.Millisecond}, Aside: router.On},
				Accepted: inboxstore.SubscriberConfig{Poll: 20 * time.Millisecond, Lease: 600 * time.Millisecond},
				OnDead:   func(ctx context.Context, _ inbox.Dead) error { return c.add(ctx, 100) },
			}, log)
			require.NoError(t, err)

			settings := router.SubscriberConfig{EnableInbox: router.On, EnableOutbox: router.On, Isolation: sql.LevelSerializable}
			if mode == "shared" {
				settings.Batch = 3
			}

			r.AddHandler("count", "orders", router.Configure(broker, settings), "counted", broker, func(msg *message.Message) ([]*message.Message, error) {
				switch attempt, _ := middleware.Attempt(msg.Context()); {
				case msg.UUID < fixture.ID(2):
					return nil, middleware.Permanent(errors.New("planned"))
				case attempt == 1:
					return nil, errors.New("planned")
				case msg.UUID == fixture.ID(2):
					time.Sleep(800 * time.Millisecond)
				}

				out := message.NewMessage("out-"+msg.UUID, nil)
				outboxstore.SetOrderingKey(out, "key")
				return message.Messages{out}, c.add(msg.Context(), 1)
			})

			testutil.Run(t, r)
			for i := range n {
				require.NoError(t, broker.Publish("orders", message.NewMessage(fixture.ID(i), nil)))
			}

			testutil.EventuallyEqual(t, "the processed messages", n, func() int {
				return c.query(t, processedRows)
			}, testutil.Within(4*fixture.Timeout), testutil.Showing(log.String))
			require.False(t, log.Has("error", "isolation_level_ignored"), "%s", log)
			require.Equal(t, 200+n-2, c.query(t, `SELECT n FROM tally`), "%s", log)
			require.Equal(t, n-2, c.query(t, `SELECT count(*) FROM outbox_messages`))
		})
	}
}

func TestA26_StricterNestedLevelFailsADeadHook(t *testing.T) {
	t.Parallel()

	c := newTally(t, "postgres")
	log := testlog.New()
	broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
	r, err := router.New(router.Config{Inbox: inboxstore.New(c.work), OnDead: func(ctx context.Context, _ inbox.Dead) error { return c.add(ctx, 1) }}, log)
	require.NoError(t, err)

	r.AddConsumerHandler("count", "orders", router.Configure(broker, router.SubscriberConfig{EnableInbox: router.On}), func(*message.Message) error {
		return middleware.Permanent(errors.New("planned"))
	})
	testutil.Run(t, r)

	require.NoError(t, broker.Publish("orders", message.NewMessage(fixture.ID(0), nil)))
	testutil.Eventually(t, "the hook's failure", func() bool {
		return log.Has("error", "the dead hook failed", "asks for the level Serializable")
	}, testutil.Showing(log.String))
	require.Zero(t, c.query(t, `SELECT n FROM tally`))
	require.Zero(t, c.query(t, `SELECT count(*) FROM inbox_stored WHERE state = 'dead'`), "the hook is still due")
	require.Equal(t, 1, log.Count("error", "isolation_level_ignored", "asked=Serializable"), "%s", log)
}
