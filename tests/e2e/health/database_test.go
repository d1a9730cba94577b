package health

import (
	"database/sql"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

func poolOfOne(db *sql.DB) uow.Beginner {
	db.SetMaxOpenConns(1)
	return uow.SQL(db)
}

// postgresPools open a pool of one connection.
var postgresPools = map[string]func(t *testing.T, dsn string) uow.Beginner{
	"pq":  func(t *testing.T, dsn string) uow.Beginner { return poolOfOne(open(t, "postgres", dsn)) },
	"pgx": func(t *testing.T, dsn string) uow.Beginner { return poolOfOne(open(t, "pgx", dsn)) },
	"pgxpool": func(t *testing.T, dsn string) uow.Beginner {
		cfg, err := pgxpool.ParseConfig(dsn)
		require.NoError(t, err)
		cfg.MaxConns = 1
		pool, err := pgxpool.NewWithConfig(t.Context(), cfg)
		require.NoError(t, err)
		t.Cleanup(pool.Close)
		return pgxuow.Pool(pool)
	},
}

// busyRouter returns a router whose handler holds a connection until release is called.
func busyRouter(t *testing.T, b uow.Beginner, d dialect.Dialect) (r *router.Router, release func()) {
	r, err := router.New(router.Config{UnitOfWork: uow.New(b, d)}, nil)
	require.NoError(t, err)
	broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
	entered := make(chan struct{})

	finish := make(chan struct{})
	enter := sync.OnceFunc(func() { close(entered) })
	r.AddConsumerHandler("slow", "orders", broker, func(msg *message.Message) error {
		if _, err := uow.Tx[any](msg.Context()); err != nil {
			return err
		}
		enter()
		<-finish
		return nil
	})

	run(t, r)
	release = sync.OnceFunc(func() { close(finish) })
	t.Cleanup(release)

	require.NoError(t, broker.Publish("orders", message.NewMessage("1", []byte("{}"))))
	testutil.Receive(t, "the handler's start", entered, patiently)
	return r, release
}

// requireSteady calls Ready until the first ping that waits for the pool has timed out.
func requireSteady(t *testing.T, r *router.Router) {
	for range 9 {
		require.NoError(t, r.Ready(t.Context()))
	}
}

func TestA25_BusyPoolIsReady(t *testing.T) {
	t.Parallel()

	routers := map[string]func(t *testing.T) (uow.Beginner, dialect.Dialect){
		"mysql": func(t *testing.T) (uow.Beginner, dialect.Dialect) {
			db, err := mysqluow.Open(servicetest.MySQLDSN(t))
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, db.Close()) })
			return poolOfOne(db), dialect.MySQL
		},
		"postgres at its connection limit": func(t *testing.T) (uow.Beginner, dialect.Dialect) {
			dsn := servicetest.PostgresDSN(t)
			role := "health_" + strings.ToLower(watermill.NewULID())
			admin := open(t, "postgres", dsn)
			_, err := admin.Exec("CREATE ROLE " + role + " LOGIN PASSWORD 'test' CONNECTION LIMIT 1")
			require.NoError(t, err)
			t.Cleanup(func() { _, _ = admin.Exec("DROP ROLE " + role) })

			limited, err := url.Parse(dsn)
			require.NoError(t, err)
			limited.User = url.UserPassword(role, "test")
			return poolOfOne(open(t, "postgres", limited.String())), dialect.Postgres
		},
	}

	for _, journal := range []string{"WAL", "DELETE"} {
		routers["sqlite "+journal] = func(t *testing.T) (uow.Beginner, dialect.Dialect) {
			options := "?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(" + journal + ")"
			return poolOfOne(open(t, "sqlite", "file:"+filepath.Join(t.TempDir(), "test.db")+options)), dialect.SQLite
		}
	}

	for name, database := range routers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, d := database(t)
			r, _ := busyRouter(t, b, d)
			requireSteady(t, r)
		})
	}
}

func TestA25_OutageBehindABusyPool(t *testing.T) {
	t.Parallel()
	for name, pool := range postgresPools {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			proxy, through := proxytest.NewURL(t, servicetest.PostgresDSN(t))
			r, release := busyRouter(t, pool(t, through), dialect.Postgres)
			require.NoError(t, r.Ready(t.Context()))

			proxy.Hurt(t, "timeout", "downstream", map[string]any{"timeout": 0}) // the server seems to hang
			require.ErrorContains(t, r.Ready(t.Context()), "the database is unavailable")
			require.NoError(t, r.Live())

			proxy.Cut()
			proxy.Heal()
			release()
			awaitNotReady(t, r, "the database is unavailable")
			proxy.Restore(t)
			awaitReady(t, r)
		})
	}
}
