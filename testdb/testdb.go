// Package testdb gives a test a private SQLite database, on which it runs the real stores:
//
//	db := testdb.New(t)
//	inbox := inboxstore.New(db.Work)
//	outbox := outboxstore.New(db.Work)
//
// The stores read Go's clock on it, so they work inside [testing/synctest.Test], where an idle hour takes a fraction of
// a second. In your own SQL, CURRENT_TIMESTAMP and datetime('now') still return the real time.
//
// SQLite has one writer, so transactions take turns. While a handler is in its transaction, the test can read, and its
// own transactions wait. A write outside a transaction waits at most 5 seconds. Test overlapping transactions on
// PostgreSQL or MySQL.
//
// The package imports modernc.org/sqlite, which cannot be linked with another driver named "sqlite".
package testdb

import (
	"database/sql"
	"testing"

	"github.com/jmoiron/sqlx"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlitefile"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// DB is a private database that has all tables of the library. Create the tables of your handlers with its Exec method.
type DB struct {
	*sql.DB

	// Work is a unit of work on DB. With it, [uow.Tx] returns a *sql.Tx or a *sqlx.Tx.
	Work *uow.UnitOfWork

	connector *connector
}

// maxIdleConns is high, because each new connection parses the schema.
const maxIdleConns = 16

// New returns an empty database, which is deleted when the test ends. With synctest, call it inside the bubble,
// or a handler that sleeps can stop the fake clock.
//
// No other process can use the database, so a router on it writes no heartbeats.
func New(t testing.TB) *DB {
	t.Helper()

	dsn, err := sqlitefile.Create(t.TempDir())
	if err != nil {
		t.Fatalf("testdb: create the database: %v", err)
	}

	connector := newConnector(dsn)
	pool := sql.OpenDB(connector)
	pool.SetMaxIdleConns(maxIdleConns)
	work := uow.New(uow.SQLX(sqlx.NewDb(pool, "sqlite")), dialect.SQLite)

	queues := &queueWatcher{pool: pool, uses: &connector.uses}
	gate := backend.Of(work).Gate()
	gate.Private.Store(&connpool.Private{HasDueRows: queues.hasDueRows})

	t.Cleanup(func() {
		// A gate lives as long as its pool, so it must not keep that alive.
		gate.Private.Store(nil)

		if err := pool.Close(); err != nil {
			t.Errorf("testdb: close the database: %v", err)
		}
	})

	return &DB{DB: pool, Work: work, connector: connector}
}
