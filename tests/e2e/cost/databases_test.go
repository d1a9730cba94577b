//go:build extended

package cost_test

import (
	"database/sql"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"unsafe"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	"modernc.org/libc"
	_ "modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

// database holds the parts of the test that differ between dialects.
type database struct {
	name    string
	dialect dialect.Dialect
	reasons map[string]string
	// create creates an empty database and returns its connection string.
	create func(testing.TB) string
	// open returns a pool of one connection to new tables, and a function that reads the counters
	// of that connection. The server does not update the tables' statistics automatically.
	open    func(t *testing.T, dsn string) (*sql.DB, func(*sql.Tx) (cost, error))
	analyze string
	// at is the format of an expression for the time that is some seconds from now.
	at string
}

var (
	postgres = database{
		name: "postgres", dialect: dialect.Postgres, reasons: postgresReasons, create: servicetest.PostgresDSN, open: openPostgres,
		analyze: "VACUUM ANALYZE " + strings.Join(tables, ", "),
		at:      "now() + (%s) * interval '1 second'",
	}
	sqlite = database{
		name: "sqlite", dialect: dialect.SQLite, reasons: sqliteReasons, create: sqliteDSN, open: openSQLite,
		analyze: "ANALYZE",
		at:      "(unixepoch() + %s) * 1000000",
	}
	mysql = database{
		name: "mysql", dialect: dialect.MySQL, reasons: mysqlReasons, create: servicetest.MySQLDSN, open: openMySQL,
		analyze: "ANALYZE TABLE outbox_messages_ids, " + strings.Join(tables, ", "),
		at:      "(UNIX_TIMESTAMP() + %s) * 1000000",
	}
)

// dedicatedPostgres is like postgres, with a separate server for each database. An open write transaction in any
// database of a server retains the rows that the operations delete, and later operations would read those rows.
func dedicatedPostgres() database {
	d := postgres
	d.create = servicetest.DedicatedPostgresDSN
	return d
}

var tables = []string{
	"inbox_messages", "inbox_stored", "inbox_failures", "inbox_schema_attempts", "inbox_schema_activity", "inbox_schema_pauses",
	"outbox_messages", "outbox_messages_schedules", "outbox_messages_recurring", "inbox_schema_routers", "inbox_stored_overruns",
	"inbox_schema_consumers",
}

func migrated(t *testing.T, db *sql.DB, d dialect.Dialect) *sql.DB {
	t.Cleanup(func() { check(db.Close()) })
	db.SetMaxOpenConns(1)
	check(migrate.Up(t.Context(), db, d))
	return db
}

// openPostgres counts the table rows and index entries that scans return, and the buffers of tables
// and indexes. Only the buffers show entries that an index scan skips. The driver is pgx, because
// it keeps every statement prepared. Plans are generic from the first execution.
func openPostgres(t *testing.T, dsn string) (*sql.DB, func(*sql.Tx) (cost, error)) {
	db := migrated(t, must(sql.Open("pgx", dsn)), dialect.Postgres)
	must(db.Exec("SET synchronous_commit = off; SET plan_cache_mode = force_generic_plan"))

	for _, table := range tables {
		must(db.Exec("ALTER TABLE " + table + " SET (autovacuum_enabled = false)"))
	}

	var relations string
	check(db.QueryRow("SELECT array_agg(oid)::text FROM pg_class WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'i')").Scan(&relations))

	query := "SELECT sum(pg_stat_get_xact_tuples_returned(r))::bigint, sum(pg_stat_get_xact_blocks_fetched(r))::bigint FROM unnest('" + relations + "'::oid[]) AS r"
	return db, func(tx *sql.Tx) (c cost, err error) {
		err = tx.QueryRow(query).Scan(&c.rows, &c.buffers)
		return c, err
	}
}

// openMySQL counts the rows read from tables, including temporary tables, and the entries that
// MariaDB skips in an index.
func openMySQL(t *testing.T, dsn string) (*sql.DB, func(*sql.Tx) (cost, error)) {
	db := migrated(t, must(mysqluow.Open(dsn)), dialect.MySQL)
	for _, table := range append([]string{"outbox_messages_ids"}, tables...) {
		must(db.Exec("ALTER TABLE " + table + " STATS_AUTO_RECALC = 0"))
	}

	return db, func(tx *sql.Tx) (c cost, err error) {
		rows, err := tx.Query("SHOW SESSION STATUS LIKE 'Handler%'")
		if err != nil {
			return c, err
		}
		defer rows.Close()

		for rows.Next() {
			var name string
			var n int64
			if err := rows.Scan(&name, &n); err != nil {
				return c, err
			}

			if strings.HasPrefix(name, "Handler_read") || name == "Handler_icp_attempts" {
				c.rows += n
			}
		}

		return c, rows.Err()
	}
}

func sqliteDSN(t testing.TB) string {
	return "file:" + filepath.Join(t.TempDir(), "cost.db") +
		"?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_pragma=synchronous(OFF)&_pragma=cache_size(-65536)"
}

// stepsPerRow is about the number of instructions with which SQLite reads and rejects a row.
const stepsPerRow = 5

// sqliteCounter counts the rows of a connection. read is the count that the meter read last.
type sqliteCounter struct{ rows, read atomic.Int64 }

// sqliteCounters maps the handle of a connection to its *sqliteCounter.
var sqliteCounters sync.Map

// countSQLiteRow is the progress handler. It interrupts a runaway statement, which could take hours.
func countSQLiteRow(tls *libc.TLS, handle uintptr) (interrupt int32) {
	value, _ := sqliteCounters.Load(handle)
	c := value.(*sqliteCounter)
	if c.rows.Add(1)-c.read.Load() > runaway && sqlite3.Xsqlite3_get_autocommit(tls, handle) == 0 {
		c.read.Store(c.rows.Load())
		return 1
	}
	return 0
}

// openSQLite counts the instructions of SQLite's virtual machine with a progress handler. The driver
// has no API for that, so the test calls the translated C function.
func openSQLite(t *testing.T, dsn string) (*sql.DB, func(*sql.Tx) (cost, error)) {
	db := migrated(t, must(sql.Open("sqlite", dsn)), dialect.SQLite)
	counter := new(sqliteCounter)
	tls := libc.NewTLS()
	t.Cleanup(tls.Close)

	return db, func(tx *sql.Tx) (cost, error) {
		conn := reflect.ValueOf(tx).Elem().FieldByName("dc").Elem().FieldByName("ci").Elem()
		handle := uintptr(conn.Elem().FieldByName("db").Uint())
		callback := countSQLiteRow
		sqliteCounters.Store(handle, counter)
		// The driver removes the handler whenever it begins a transaction.
		sqlite3.Xsqlite3_progress_handler(tls, handle, stepsPerRow, *(*uintptr)(unsafe.Pointer(&callback)), handle)
		counter.read.Store(counter.rows.Load())
		return cost{rows: counter.read.Load()}, nil
	}
}
