package main

import (
	"context"
	"database/sql"
	"net/url"
	"strings"

	_ "github.com/go-sql-driver/mysql" // for -real -mysql
	"github.com/jmoiron/sqlx"
	_ "github.com/lib/pq"  // for -real
	_ "modernc.org/sqlite" // for the default mode and -broker

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

// dialects maps each driver name to its SQL dialect.
var dialects = map[string]dialect.Dialect{
	"postgres": dialect.Postgres,
	"mysql":    dialect.MySQL,
	"sqlite":   dialect.SQLite,
}

// sqliteDSN returns the connection string of a SQLite file that has concurrent writers:
//
//   - WAL mode lets readers run concurrently with the writer.
//   - _txlock=immediate takes the write lock when a transaction begins. Otherwise a transaction
//     that reads and then writes would fail if another one had written in between.
//   - synchronous(FULL) makes each commit survive a power failure.
func sqliteDSN(path string) string {
	return "file:" + (&url.URL{Path: path}).EscapedPath() +
		"?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)"
}

// sqliteConnections is the pool size with -broker. It is small because SQLite's write lock is not
// fair: if many connections compete for it, some of them wait a long time. Waiting for a pooled
// connection is fair.
const sqliteConnections = 4

// openPool opens a pool that keeps its idle connections, because opening a connection costs more
// than a transaction.
func openPool(driver, dsn string, connections int) (*sqlx.DB, error) {
	open := sql.Open
	if driver == "mysql" {
		open = func(_, dsn string) (*sql.DB, error) { return mysqluow.Open(dsn) }
	}

	plain, err := open(driver, dsn)
	if err != nil {
		return nil, err
	}

	db := sqlx.NewDb(plain, driver)
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
	return db, nil
}

// tables creates the application's tables, in SQL that works on every supported database. The
// charges and shipments tables deliberately have no unique constraint, so that duplicate writes can
// be counted.
const tables = `
CREATE TABLE orders (
	id    BIGINT PRIMARY KEY,
	cents BIGINT NOT NULL
);
CREATE TABLE charges (
	order_id BIGINT NOT NULL,
	cents    BIGINT NOT NULL
);
CREATE TABLE shipments (
	order_id BIGINT NOT NULL
);`

// createTables creates the tables of the library and of the application.
func createTables(ctx context.Context, db *sqlx.DB, d dialect.Dialect) error {
	if err := migrate.Up(ctx, db.DB, d); err != nil {
		return err
	}

	for table := range strings.SplitSeq(strings.TrimSuffix(tables, ";"), ";") {
		if _, err := db.ExecContext(ctx, table); err != nil {
			return err
		}
	}

	return nil
}

// rowCounts holds the row counts of the tables.
type rowCounts struct {
	Orders     int `db:"orders"`
	Charges    int `db:"charges"`    // rows in charges
	Charged    int `db:"charged"`    // orders with at least one charge
	Shipments  int `db:"shipments"`  // rows in shipments
	Shipped    int `db:"shipped"`    // orders with at least one shipment
	Unfinished int `db:"unfinished"` // outbox messages that are not yet published
}

func readCounts(ctx context.Context, db *sqlx.DB) (c rowCounts, err error) {
	err = db.GetContext(ctx, &c, `
		SELECT (SELECT count(*) FROM orders) AS orders,
		       (SELECT count(*) FROM charges) AS charges,
		       (SELECT count(DISTINCT order_id) FROM charges) AS charged,
		       (SELECT count(*) FROM shipments) AS shipments,
		       (SELECT count(DISTINCT order_id) FROM shipments) AS shipped,
		       (SELECT count(*) FROM outbox_messages WHERE state IN ('pending', 'leased')) AS unfinished`)
	return c, err
}

// done reports whether every order is placed, charged and shipped, and the outbox is drained.
func (c rowCounts) done(orders int) bool {
	return c.Orders == orders && c.Charged == orders && c.Shipped == orders && c.Unfinished == 0
}

// progress returns the completed fraction of the work, from 0 to 1.
func (c rowCounts) progress(orders int) float64 {
	const stepsPerOrder = 3 // placed, charged and shipped
	return float64(c.Orders+c.Charged+c.Shipped) / float64(stepsPerOrder*orders)
}

// insertOrder returns a statement that inserts an order unless it already exists. This is the
// application's only statement whose syntax differs between databases.
func insertOrder(tx *sqlx.Tx) string {
	if tx.DriverName() == "mysql" {
		return `INSERT IGNORE INTO orders (id, cents) VALUES (?, ?)`
	}
	return tx.Rebind(`INSERT INTO orders (id, cents) VALUES (?, ?) ON CONFLICT DO NOTHING`)
}
