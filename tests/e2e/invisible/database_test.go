//go:build extended

package invisible_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"
	"modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

type engine struct {
	name   string
	checks int                                         // sequences in the default run
	open   func(dsn string, c *clock) (*sql.DB, error) // the database reads its time from c
}

var engines = []engine{{"sqlite", 50, openSQLite}, {"postgres", 5, openPostgres}, {"mariadb", 5, openMariaDB}}

// clock is the database's clock. It runs with the virtual time of package synctest, and can jump ahead of it, so that
// an hour costs no polls.
type clock struct{ ahead atomic.Int64 }

func (c *clock) now() time.Time       { return time.Now().Add(time.Duration(c.ahead.Load())).UTC() }
func (c *clock) jump(d time.Duration) { c.ahead.Add(int64(d)) }

// database is shared by all runs of an engine.
type database struct {
	*harness.Database
	clock
}

// startBubble opens a database in a synctest bubble, and returns a function that runs jobs there. A pool cannot leave
// its bubble, so all sequences use the same one.
func startBubble(t *testing.T, e engine) func(job func(*database)) {
	dsn := harness.NewDSN(t, e.name)
	jobs := make(chan func(*database))
	finished := make(chan struct{})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		synctest.Test(t, func(t *testing.T) {
			db := openDatabase(t, e, dsn) //nolint:testifylint // this goroutine runs the bubble's test
			for job := range jobs {
				job(db)
				finished <- struct{}{}
			}
		})
	}()

	t.Cleanup(func() { close(jobs); <-ended })

	return func(job func(*database)) {
		select {
		case jobs <- job:
			<-finished
		case <-ended:
			t.SkipNow() // the bubble has reported its failure
		}
	}
}

func openDatabase(t *testing.T, e engine, dsn string) *database {
	db := &database{}
	pool, err := e.open(dsn, &db.clock)
	require.NoError(t, err)
	db.Database = harness.Wrap(t, e.name, dsn, pool)
	db.LimitConnections(20)

	if e.name != "sqlite" {
		db.SetMaxOpenConns(0) // a run must not wait for a connection
	}

	db.Migrate(t, "CREATE TABLE commits (n integer)")
	return db
}

// reset empties the tables, and sets the clock to a full hour.
func (db *database) reset() error {
	db.ahead.Store(int64(time.Until(time.Now().Truncate(time.Hour).Add(time.Hour))))
	return db.Clear()
}

// sqliteClock is global, like the functions of the driver.
var sqliteClock atomic.Pointer[clock]

func init() {
	sqlite.MustRegisterScalarFunction("unixepoch", 1, func(*sqlite.FunctionContext, []driver.Value) (driver.Value, error) {
		return float64(sqliteClock.Load().now().UnixMilli()) / 1000, nil
	})
}

func openSQLite(dsn string, c *clock) (*sql.DB, error) {
	sqliteClock.Store(c)
	return sql.Open("sqlite", dsn+"&_pragma=locking_mode(exclusive)")
}

// openPostgres shadows the built-in time functions with functions that read a session variable.
func openPostgres(dsn string, c *clock) (*sql.DB, error) {
	cfg, err := pgx.ParseConfig(dsn)
	if err != nil {
		return nil, err
	}

	cfg.RuntimeParams["search_path"] = "public,pg_catalog"

	setClock := func(ctx context.Context, conn *pgx.Conn) error {
		now := c.now().Format(time.RFC3339Nano)
		session := conn.PgConn().CustomData()
		if session["now"] == now {
			return nil
		}
		session["now"] = now
		_, err := conn.Exec(context.WithoutCancel(ctx), "SET test.now = '"+now+"'")
		return err
	}

	pool := stdlib.OpenDB(*cfg, stdlib.OptionAfterConnect(setClock), stdlib.OptionResetSession(setClock),
		stdlib.OptionShouldPing(func(context.Context, stdlib.ShouldPingParams) bool { return false }))
	for _, name := range []string{"now", "clock_timestamp"} {
		_, createErr := pool.Exec("CREATE FUNCTION " + name + "() RETURNS timestamptz STABLE LANGUAGE sql AS $$SELECT current_setting('test.now')::timestamptz$$")
		err = errors.Join(err, createErr)
	}

	return pool, err
}

func openMariaDB(dsn string, c *clock) (*sql.DB, error) {
	cfg, err := mysql.ParseDSN(dsn)
	if err != nil {
		return nil, err
	}

	cfg.InterpolateParams = true
	connector, err := mysql.NewConnector(cfg)
	if err != nil {
		return nil, err
	}

	return sql.OpenDB(mysqluow.Connector(clockConnector{connector, c})), nil
}

// clockConnector opens MariaDB sessions that read their time from a clock.
type clockConnector struct {
	driver.Connector
	clock *clock
}

func (c clockConnector) Connect(ctx context.Context) (driver.Conn, error) {
	opened, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	conn := &clockConn{mysqlConn: opened.(mysqlConn), clock: c.clock}
	return conn, conn.ResetSession(ctx)
}

type mysqlConn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ConnPrepareContext
	driver.ExecerContext
	driver.QueryerContext
	driver.Pinger
	driver.Validator
	driver.NamedValueChecker
}

type clockConn struct {
	mysqlConn
	clock *clock
	set   int64
}

func (c *clockConn) ResetSession(ctx context.Context) (err error) {
	if now := c.clock.now().UnixMicro(); now != c.set {
		c.set = now
		_, err = c.ExecContext(context.WithoutCancel(ctx), fmt.Sprintf("SET timestamp = %d.%06d", now/1e6, now%1e6), nil)
	}
	return err
}
