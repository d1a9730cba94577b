package routertest_test

import (
	"database/sql"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/lib/pq"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

var names = dialect.Names{Inbox: "shop_inbox", Stored: "shop_stored", Failures: "shop_failures", Outbox: "shop_outbox", Version: "shop_version"}

func TestSQLite(t *testing.T) {
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "shop.db")+"?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)")
	require.NoError(t, err)
	db.SetMaxOpenConns(1)
	testDatabase(t, db, uow.SQL(db), dialect.SQLite.WithNames(names))
}

func TestPostgres(t *testing.T) {
	db, err := sql.Open("postgres", servicetest.PostgresDSN(t))
	require.NoError(t, err)
	testDatabase(t, db, uow.SQL(db), dialect.Postgres)
}

func TestPgxWithSchema(t *testing.T) {
	dsn := servicetest.PostgresDSN(t)
	inSchema := names
	inSchema.Schema = "shop"
	db, err := sql.Open("postgres", dsn)
	require.NoError(t, err)

	_, err = db.Exec("CREATE SCHEMA shop")
	require.NoError(t, err)
	pool, err := pgxpool.New(t.Context(), dsn)
	require.NoError(t, err)
	defer pool.Close()

	testDatabase(t, db, pgxuow.Pool(pool), dialect.Postgres.WithNames(inSchema))
}

func TestMySQL(t *testing.T) {
	db, err := mysqluow.Open(servicetest.MySQLDSN(t))
	require.NoError(t, err)
	testDatabase(t, db, uow.SQL(db), dialect.MySQL.WithNames(names))
}

var errDown = errors.New("down")

// testDatabase runs two tests on the same tables. The first leaves finished and dead rows.
func testDatabase(t *testing.T, db *sql.DB, beginner uow.Beginner, d dialect.Dialect) {
	defer db.Close()
	require.NoError(t, migrate.Up(t.Context(), db, d))
	work := uow.New(beginner, d)
	inbox := inboxstore.New(work)
	outbox := outboxstore.New(work)

	msg := func(id string) *message.Message { return message.NewMessage(id, []byte(id)) }
	start := func(t *testing.T, cfg router.Config) *routertest.Harness {
		h := routertest.New(t, cfg)
		charge := func(m *message.Message) ([]*message.Message, error) {
			switch m.UUID {
			case "fails", "held":
				return nil, errDown
			case "old dead":
				return nil, middleware.Permanent(errDown)
			}

			timeout := message.NewMessageWithContext(m.Context(), m.UUID, nil)
			outboxstore.SetDueAt(timeout, time.Now().Add(15*time.Minute))
			return []*message.Message{msg(m.UUID)}, h.Outbox.Publisher().Publish("timeout", timeout)
		}

		h.Router.AddHandler("billing", "placed", h.Subscriber, "charged", nil, charge)
		h.Router.AddHandler("ledger", "ordered", router.Configure(h.Subscriber, router.SubscriberConfig{Ordered: router.On}), "booked", nil, charge)
		return h
	}

	t.Run("earlier test", func(t *testing.T) {
		h := start(t, router.Config{UnitOfWork: work})
		assert.Nil(t, h.DB)
		require.ErrorIs(t, h.Deliver("placed", msg("old"), msg("old dead")), errDown)
		assert.Len(t, h.Dead(), 1)
		require.NoError(t, h.Advance(time.Hour)) // publishes the scheduled message
	})

	t.Run("later test", func(t *testing.T) {
		// The retention would delete the earlier rows if the harness purged.
		h := start(t, router.Config{Inbox: inbox, Outbox: outbox, Retention: router.Retention{Dead: time.Millisecond, Every: time.Millisecond}})
		require.NoError(t, h.Deliver("placed", msg("1"), msg("1"), msg("old")))
		require.Len(t, h.Published("charged"), 1)
		assert.Equal(t, "1", string(h.Published("charged")[0].Payload))
		require.ErrorIs(t, h.Deliver("placed", msg("fails")), errDown)

		require.ErrorIs(t, h.Advance(14*time.Minute), errDown)
		assert.Empty(t, h.Published("timeout"))

		require.NoError(t, h.Advance(2*time.Minute))
		assert.Len(t, h.Published("timeout"), 1)
		assert.Empty(t, h.Dead())

		require.ErrorIs(t, h.Deliver("ordered", msg("held"), msg("2")), errDown)
		assert.Empty(t, h.Published("booked"))
		require.ErrorIs(t, h.Advance(3*time.Hour), errDown)
		assert.Len(t, h.Published("booked"), 1)

		dead := h.Dead()
		require.Len(t, dead, 2)

		for i, id := range []string{"fails", "held"} {
			assert.Equal(t, id, string(dead[i].Envelope.Message.Payload))
			assert.Equal(t, 7, dead[i].Attempts)
		}
	})

	dead, err := inbox.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	assert.Len(t, dead, 3)
}
