//go:build extended

package lifecycle_test

import (
	"context"
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/jmoiron/sqlx"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var databases = &harness.Pool{PostgresDriver: "pgx", Connections: 20, Setup: []string{"CREATE TABLE effects (run integer)"}}

// database is shared by all sequences of a test.
type database struct {
	*sqlx.DB
	inbox  *inboxstore.Store
	outbox *outboxstore.Store
	other  *uow.UnitOfWork // for the stores of another process
	tables []string
	clear  func() error
	proxy  *proxytest.Proxy // set for the engine "proxied postgres"
}

// openDatabase borrows a database.
func openDatabase(t *testing.T, engine string) *database {
	if engine == "proxied postgres" {
		direct := databases.Borrow(t, "postgres")
		proxy, dsn := proxytest.NewURL(t, direct.DSN)
		proxied := databases.Open(t, "postgres", dsn)
		proxied.Tables = direct.Tables
		db := newDatabase(proxied)
		db.proxy = proxy

		return db
	}

	return newDatabase(databases.Borrow(t, engine))
}

func newDatabase(d *harness.Database) *database {
	work := uow.New(d.Beginner, d.Dialect)
	return &database{
		DB: sqlx.NewDb(d.DB, d.Engine), inbox: inboxstore.New(work), outbox: outboxstore.New(work),
		other: uow.New(uow.SQL(d.DB), d.Dialect), tables: d.Tables, clear: d.Clear,
	}
}

// sqlTime returns the value of a time column, at an offset from now.
func (db *database) sqlTime(offset time.Duration) any {
	if db.DriverName() == "postgres" {
		return time.Now().Add(offset)
	}
	return time.Now().Add(offset).UnixMicro()
}

// writeEffect records a handler run in the handler's transaction.
func writeEffect(ctx context.Context, run int) error {
	tx, err := uow.Tx[*sql.Tx](ctx)
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, fmt.Sprintf("INSERT INTO effects VALUES (%d)", run))
	return err
}
