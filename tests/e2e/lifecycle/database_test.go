package lifecycle_test

import (
	"context"
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

// database is migrated once and shared by all sequences of an engine.
type database struct {
	*sqlx.DB
	inbox  *inboxstore.Store
	outbox *outboxstore.Store
	other  *uow.UnitOfWork // for the stores of another process
	tables []string
	proxy  *servicetest.Proxy // set for the engine "proxied postgres"
}

// openDatabase returns nil for the memory store.
func openDatabase(t *testing.T, engine string) *database {
	var (
		pool        *sql.DB
		err         error
		d           dialect.Dialect
		listTables  = "SELECT table_name FROM information_schema.tables WHERE table_schema = "
		connections = 20
		proxy       *servicetest.Proxy
	)
	switch engine {
	case "memory":
		return nil
	case "sqlite":
		// With one connection, writers queue in the pool instead of sleeping in SQLite's busy handler.
		d, listTables, connections = dialect.SQLite, "SELECT name FROM sqlite_schema WHERE type = 'table'", 1
		pool, err = sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "app.db")+
			"?_txlock=immediate&_pragma=busy_timeout(30000)&_pragma=journal_mode(WAL)&_pragma=synchronous(off)&_pragma=temp_store(memory)")
	case "postgres", "proxied postgres":
		d, listTables = dialect.Postgres, listTables+"current_schema()"
		dsn := servicetest.PostgresDSN(t)
		if engine != "postgres" {
			proxy, dsn = servicetest.NewURLProxy(t, dsn)
		}
		pool, err = sql.Open("pgx", dsn)
	case "mariadb":
		d, listTables = dialect.MySQL, listTables+"database()"
		pool, err = mysqluow.Open(servicetest.MySQLDSN(t))
	}
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, pool.Close()) })
	require.NoError(t, migrate.Up(t.Context(), pool, d))
	pool.SetMaxOpenConns(connections)
	pool.SetMaxIdleConns(connections)
	_, err = pool.Exec("CREATE TABLE effects (run integer)")
	require.NoError(t, err)

	work := uow.New(uow.SQL(pool), d)
	db := &database{DB: sqlx.NewDb(pool, engine), inbox: inboxstore.New(work), outbox: outboxstore.New(work), tables: []string{"effects"}, proxy: proxy}
	db.other = uow.New(uow.SQL(pool), d)
	var tables []string
	require.NoError(t, db.Select(&tables, listTables))
	for _, table := range tables {
		if strings.Contains(table, "box_") && !strings.HasSuffix(table, "schema") && !strings.Contains(table, "version") {
			db.tables = append(db.tables, table)
		}
	}
	return db
}

func (db *database) clear() error {
	for _, table := range db.tables {
		if _, err := db.Exec("DELETE FROM " + table); err != nil {
			return err
		}
	}
	return nil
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
