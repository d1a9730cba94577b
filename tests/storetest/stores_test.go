package storetest_test

import (
	"context"
	"database/sql"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/jmoiron/sqlx"
	_ "github.com/lib/pq"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/tests/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/tests/storetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

// database is one way in which the suites run.
type database struct {
	name     string
	driver   string
	dialect  dialect.Dialect
	features storetest.Features
	sqlx     bool
	level    sql.IsolationLevel
	mode     pgx.QueryExecMode // of pgx without database/sql
	binary   bool              // lib/pq's binary_parameters
	options  []uow.SQLOption
	parts    bool // the tables are partitioned
	pooler   bool // PgBouncer stands before Postgres
	stores   bool // the suite of the unit of work is left out: statements are what this one is about
	rare     bool // the suites run on it only with WATERMILL_INBOX_FULL: others have all of it, or it only sends statements differently: see modes
}

var (
	sqlite   = storetest.Features{SQL: true, SingleWriter: true, DeferredKeys: true, Rows: processed("inbox_messages")}
	postgres = storetest.Features{
		SQL: true, AbortsOnError: true, DeferredKeys: true, LockTimeout: true, Rows: processed("inbox_messages"),
		Waiting: `SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'`,
	}
	unprepared = []uow.SQLOption{uow.Unprepared()}
	renamed    = dialect.Names{Inbox: "taken", Stored: "kept", Failures: "failed", Outbox: "sent", Version: "taken_version"}
)

func processed(table string) string {
	return `SELECT count(*) FROM ` + table + ` WHERE state = 'p'`
}

func single(f storetest.Features) storetest.Features {
	f.SingleConnection = true
	return f
}

func blind(f storetest.Features) storetest.Features {
	f.Blind = true
	return f
}

func restricted(f storetest.Features) storetest.Features {
	f.Restricted = true
	return f
}

func named(f storetest.Features) storetest.Features {
	f.Rows = processed("taken")
	return f
}

// databases are all ways.
var databases = []database{
	{name: "sqlite", driver: "sqlite", dialect: dialect.SQLite, features: sqlite},
	{name: "sqlite sqlx", driver: "sqlite", dialect: dialect.SQLite, features: sqlite, sqlx: true, rare: true},
	{name: "sqlite pool of one", driver: "sqlite", dialect: dialect.SQLite, features: single(sqlite)},
	{name: "sqlite other names", driver: "sqlite", dialect: dialect.SQLite.WithNames(renamed), features: named(sqlite), rare: true},
	{name: "pq", driver: "postgres", dialect: dialect.Postgres, features: postgres, rare: true},
	{name: "pq sqlx", driver: "postgres", dialect: dialect.Postgres, features: postgres, sqlx: true, rare: true},
	{name: "pq pool of one", driver: "postgres", dialect: dialect.Postgres, features: single(postgres), rare: true},
	{name: "pq other names", driver: "postgres", dialect: dialect.Postgres.WithNames(renamed), features: named(postgres), sqlx: true},
	{name: "pq repeatable read", driver: "postgres", dialect: dialect.Postgres, features: postgres, level: sql.LevelRepeatableRead},
	{name: "pq serializable", driver: "postgres", dialect: dialect.Postgres, features: postgres, level: sql.LevelSerializable, rare: true},
	{name: "pq unprepared", driver: "postgres", dialect: dialect.Postgres, features: blind(postgres), options: unprepared, stores: true, rare: true},
	{name: "pq unprepared binary parameters", driver: "postgres", dialect: dialect.Postgres, features: blind(postgres), options: unprepared, binary: true, stores: true, rare: true},
	{name: "pgx least privileges", driver: "pgx", dialect: dialect.Postgres, features: restricted(postgres)},
	{name: "pgx sqlx pool of one", driver: "pgx", dialect: dialect.Postgres, features: single(postgres), sqlx: true, rare: true},
	{name: "pgx partitioned tables", driver: "pgx", dialect: dialect.Postgres, features: postgres, parts: true, stores: true, rare: true},
	{name: "pgx repeatable read", driver: "pgx", dialect: dialect.Postgres, features: postgres, level: sql.LevelRepeatableRead, rare: true},
	{name: "pgx serializable", driver: "pgx", dialect: dialect.Postgres, features: postgres, level: sql.LevelSerializable, rare: true},
	{name: "pgx native", dialect: dialect.Postgres, features: postgres, mode: pgx.QueryExecModeCacheStatement, rare: true},
	{name: "pgx native pool of one", dialect: dialect.Postgres, features: single(postgres), mode: pgx.QueryExecModeCacheStatement},
	{name: "pgx native serializable", dialect: dialect.Postgres, features: postgres, mode: pgx.QueryExecModeCacheStatement, level: sql.LevelSerializable},
	{name: "pgx native cache describe", dialect: dialect.Postgres, features: postgres, mode: pgx.QueryExecModeCacheDescribe, stores: true, rare: true},
	{name: "pgx native describe exec", dialect: dialect.Postgres, features: postgres, mode: pgx.QueryExecModeDescribeExec, stores: true, rare: true},
	{name: "pgx native exec", dialect: dialect.Postgres, features: postgres, mode: pgx.QueryExecModeExec, stores: true, rare: true},
	{name: "pgbouncer pq", driver: "postgres", dialect: dialect.Postgres, features: blind(postgres), options: unprepared, binary: true, pooler: true, stores: true},
	{name: "pgbouncer pgx native", dialect: dialect.Postgres, features: postgres, mode: pgx.QueryExecModeExec, pooler: true, stores: true},
	{name: "pgx native simple protocol", dialect: dialect.Postgres, features: postgres, mode: pgx.QueryExecModeSimpleProtocol, stores: true, rare: true},
}

// suites are the ways on which the suites run.
var suites = slices.DeleteFunc(slices.Clone(databases), func(d database) bool { return d.rare && os.Getenv("WATERMILL_INBOX_FULL") == "" })

// firstRelease gives a dialect of an application's own, which was copied from that of the first release: its statements get the arguments that they got
// then, and what it has no statements for is left out.
func firstRelease(d dialect.Dialect, directory string) dialect.Dialect {
	return dialect.Dialect{Name: d.Name, SQL: os.DirFS("../../dialect/testdata/first_release/" + directory), Migrations: d.Migrations, Classify: d.Classify}
}

// modes are the ways that send statements differently, or other statements.
func modes() (ways []database) {
	ways = []database{
		{name: "sqlite as in the first release", driver: "sqlite", dialect: firstRelease(dialect.SQLite, "sqlite"), features: sqlite},
		{name: "pgx as in the first release", driver: "pgx", dialect: firstRelease(dialect.Postgres, "postgres"), features: postgres},
	}
	known := map[string]bool{}
	for _, d := range databases {
		mode := fmt.Sprint(d.driver, d.mode, d.binary, len(d.options), d.pooler, d.dialect.Names())
		if !known[mode] {
			known[mode] = true
			ways = append(ways, d)
		}
	}
	return ways
}

// prepareSuite is prepare for a conformance suite. make test runs the suites once each on SQLite, lib/pq and native pgx.
func (d database) prepareSuite(t testing.TB) func(t testing.TB) *uow.UnitOfWork {
	if !slices.Contains([]string{"sqlite", "pq other names", "pgx native", "pgx native serializable"}, d.name) {
		testutil.Extended(t)
	}
	return d.prepare(t)
}

// prepare gives a function that makes an empty database with the library's tables. On Postgres that
// is a schema, which costs far less than a database of its own and is as good: nothing in the suites
// names one.
func (d database) prepare(t testing.TB) func(t testing.TB) *uow.UnitOfWork {
	tables, err := migrate.Print(d.dialect)
	require.NoError(t, err)
	if d.driver == "sqlite" {
		return func(t testing.TB) *uow.UnitOfWork {
			return d.open(t, "file:"+filepath.Join(t.TempDir(), "test.db")+
				"?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)&_pragma=foreign_keys(1)&_pragma=synchronous(OFF)", tables) // it waits for no disk: no machine ends here
		}
	}
	if d.pooler {
		// A pooler does not pass on a client's search_path, so all subtests use the schema public.
		_, through := servicetest.PgBouncerDSN(t)
		next := tables
		return func(t testing.TB) *uow.UnitOfWork {
			script := next
			next = d.resetScript()
			return d.open(t, d.parameter(t, through, "connect_timeout", "60"), script)
		}
	}
	if d.parts {
		tables += partitioning
	}
	dsn := servicetest.PostgresDSN(t)
	var service role
	if d.features.Restricted {
		service = newRole(t, dsn)
	}
	var schemas testutil.Reuse[string]
	created := 0
	return func(t testing.TB) *uow.UnitOfWork {
		var script string
		schema := schemas.Take(t, func() string {
			created++
			script = fmt.Sprintf("CREATE SCHEMA schema_%d;\n%s", created, tables)
			return fmt.Sprint("schema_", created)
		}, func(string) { script = d.resetScript() })
		address := d.parameter(t, dsn, "search_path", schema)
		if d.features.Restricted {
			return d.open(t, service.enter(t, address, schema, script), "")
		}
		return d.open(t, address, script)
	}
}

// parameter adds a parameter to a connection string, and those of the driver.
func (d database) parameter(t testing.TB, dsn, name, value string) string {
	address, err := url.Parse(dsn)
	require.NoError(t, err)
	parameters := address.Query()
	if d.binary {
		parameters.Set("binary_parameters", "yes")
	}
	parameters.Set(name, value)
	address.RawQuery = parameters.Encode()
	return address.String()
}

func (d database) open(t testing.TB, dsn, tables string) *uow.UnitOfWork {
	if d.mode != 0 {
		return d.openPool(t, dsn, tables)
	}
	db, err := sqlx.Open(d.driver, dsn)
	require.NoError(t, err)
	db.SetMaxIdleConns(20) // else Go closes most connections after each transaction
	if d.features.SingleConnection {
		db.SetMaxOpenConns(1)
	}
	t.Cleanup(func() {
		testutil.RequireIdle(t, db)
		require.NoError(t, db.Close())
	})
	_, err = db.Exec(tables)
	require.NoError(t, err)
	beginner := uow.SQL(db.DB, d.options...)
	if d.sqlx {
		beginner = uow.SQLX(db, d.options...)
	}
	return uow.New(beginner, d.dialect).WithIsolation(d.level)
}

// openPool is open without database/sql.
func (d database) openPool(t testing.TB, dsn, tables string) *uow.UnitOfWork {
	config, err := pgxpool.ParseConfig(dsn)
	require.NoError(t, err)
	config.ConnConfig.DefaultQueryExecMode = d.mode
	if d.features.SingleConnection {
		config.MaxConns = 1
	}
	pool, err := pgxpool.NewWithConfig(context.Background(), config)
	require.NoError(t, err)
	t.Cleanup(func() {
		// A connection that broke is closed a moment after it was given back; pgx tries for up to 15 s.
		require.Eventually(t, func() bool { return pool.Stat().AcquiredConns() == 0 }, time.Minute, time.Millisecond, "a connection leaked")
		pool.Close()
	})
	_, err = pool.Exec(context.Background(), tables)
	require.NoError(t, err)
	return uow.New(pgxuow.Pool(pool), d.dialect).WithIsolation(d.level)
}

func TestUnitOfWork(t *testing.T) {
	for _, d := range suites {
		if d.stores {
			continue
		}
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			storetest.UnitOfWork(t, storetest.UnitOfWorkHarness{New: d.prepare(t), Features: d.features})
		})
	}
	t.Run("memory", func(t *testing.T) {
		storetest.UnitOfWork(t, storetest.UnitOfWorkHarness{New: func(testing.TB) *uow.UnitOfWork { return uow.NewMemory() }})
	})
}

func TestInbox(t *testing.T) {
	for _, d := range suites {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			open := d.prepareSuite(t)
			harness := storetest.InboxHarness{Features: d.features, New: func(t testing.TB) (*uow.UnitOfWork, storetest.InboxStore) {
				work := open(t)
				return work, inboxstore.New(work, inboxstore.LockWait(storetest.LongWait))
			}}
			if !d.features.SingleConnection && !d.features.SingleWriter {
				harness.Impatient = func(t testing.TB) (*uow.UnitOfWork, storetest.InboxStore) {
					work := open(t)
					return work, inboxstore.New(work, inboxstore.LockWait(storetest.ShortWait))
				}
			}
			storetest.Inbox(t, harness)
		})
	}
	// A17: the store in memory keeps the same promises.
	t.Run("memory", func(t *testing.T) {
		storetest.Inbox(t, storetest.InboxHarness{New: func(testing.TB) (*uow.UnitOfWork, storetest.InboxStore) {
			work := uow.NewMemory()
			return work, inboxstore.NewMemory(work)
		}})
	})
}
