package retries_test

import (
	"database/sql"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/tests/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

var databases = map[string]*database{"sqlite": {}, "postgres": {}, "mariadb": {}}

// database is migrated once and used by one test at a time. It is dropped after its last test.
type database struct {
	users atomic.Int32
	mu    sync.Mutex
	owner deferredCleanup
	pool  *sql.DB
	store *inboxstore.Store
}

// deferredCleanup collects cleanup functions, so that a database can outlive the test that has opened it.
type deferredCleanup struct {
	testing.TB
	cleanups []func()
}

func (d *deferredCleanup) Cleanup(fn func()) { d.cleanups = append(d.cleanups, fn) }

func (d *deferredCleanup) TempDir() string {
	dir, err := os.MkdirTemp("", "retries")
	require.NoError(d, err)
	d.Cleanup(func() { require.NoError(d, os.RemoveAll(dir)) })
	return dir
}

func (db *database) retain(t *testing.T) {
	db.users.Add(1)
	t.Cleanup(func() {
		if db.users.Add(-1) > 0 {
			return
		}
		for _, cleanup := range db.owner.cleanups {
			t.Cleanup(cleanup)
		}
		db.owner, db.pool = deferredCleanup{TB: t}, nil
	})
}

// acquire locks the database for t and returns an empty inbox.
func (db *database) acquire(t *testing.T, engine string) *inboxstore.Store {
	db.mu.Lock()
	t.Cleanup(db.mu.Unlock)
	if db.pool == nil {
		db.owner.TB = t
		db.pool, db.store = open(&db.owner, engine)
	}
	db.clear(t)
	return db.store
}

func (db *database) clear(t *testing.T) {
	for _, table := range []string{"inbox_messages", "inbox_stored", "inbox_failures"} {
		_, err := db.pool.ExecContext(t.Context(), "DELETE FROM "+table)
		require.NoError(t, err)
	}
}

func open(t testing.TB, engine string) (*sql.DB, *inboxstore.Store) {
	var (
		db  *sql.DB
		d   dialect.Dialect
		err error
	)
	connections := 4
	switch engine {
	case "sqlite":
		d, connections = dialect.SQLite, 1 // writers queue in the pool instead of sleeping in the busy handler
		db, err = sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "app.db")+
			"?_txlock=immediate&_pragma=busy_timeout(30000)&_pragma=journal_mode(WAL)&_pragma=synchronous(off)")
	case "postgres":
		d = dialect.Postgres
		db, err = sql.Open("pgx", servicetest.PostgresDSN(t))
	case "mariadb":
		d = dialect.MySQL
		db, err = mysqluow.Open(servicetest.MySQLDSN(t))
	}
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	require.NoError(t, migrate.Up(t.Context(), db, d))
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
	return db, inboxstore.New(uow.New(uow.SQL(db), d))
}
