package storetest_test

import (
	"database/sql"
	"fmt"
	"net/url"
	"os"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/tests/storetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

// These are the values of the last argument of an outbox's Complete.
const (
	retainRows = true
	deleteRows = false
)

// database is a configuration on which the suites run.
type database struct {
	name     string
	driver   string
	dialect  dialect.Dialect
	features storetest.Features
	sqlx     bool
	level    sql.IsolationLevel
	mode     pgx.QueryExecMode // for native pgx, without database/sql
	binary   bool              // lib/pq's binary_parameters
	options  []uow.SQLOption
	parts    bool // the tables are partitioned
	pooler   bool // connect through PgBouncer
	stores   bool // skip the unit-of-work suite, because only the stores' statements matter

	// rare runs the suites only with WATERMILL_INBOX_FULL. Other configurations or the tests over modes cover it.
	rare bool
}

var (
	sqlite   = storetest.Features{SingleWriter: true, DeferredKeys: true, Rows: processed("inbox_messages")}
	postgres = storetest.Features{
		AbortsOnError: true, DeferredKeys: true, LockTimeout: true, Rows: processed("inbox_messages"),
		Waiting: `SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'`,
	}
	unprepared = []uow.SQLOption{uow.Unprepared()}
	renamed    = dialect.Names{
		Inbox:    "taken",
		Stored:   "kept",
		Failures: "failed",
		Outbox:   "sent",
		Version:  "taken_version",
	}
)

// processed returns a query that counts the inbox rows of processed messages.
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

// databases lists all configurations.
var databases = []database{
	{name: "sqlite", driver: "sqlite", dialect: dialect.SQLite, features: sqlite},
	{name: "sqlite sqlx", driver: "sqlite", dialect: dialect.SQLite, features: sqlite, sqlx: true, rare: true},
	{name: "sqlite pool of one", driver: "sqlite", dialect: dialect.SQLite, features: single(sqlite)},
	{
		name:     "sqlite other names",
		driver:   "sqlite",
		dialect:  dialect.SQLite.WithNames(renamed),
		features: named(sqlite),
		rare:     true,
	},
	{name: "pq", driver: "postgres", dialect: dialect.Postgres, features: postgres, rare: true},
	{name: "pq sqlx", driver: "postgres", dialect: dialect.Postgres, features: postgres, sqlx: true, rare: true},
	{name: "pq pool of one", driver: "postgres", dialect: dialect.Postgres, features: single(postgres), rare: true},
	{
		name:     "pq other names",
		driver:   "postgres",
		dialect:  dialect.Postgres.WithNames(renamed),
		features: named(postgres),
		sqlx:     true,
	},
	{
		name:     "pq repeatable read",
		driver:   "postgres",
		dialect:  dialect.Postgres,
		features: postgres,
		level:    sql.LevelRepeatableRead,
	},
	{
		name:     "pq serializable",
		driver:   "postgres",
		dialect:  dialect.Postgres,
		features: postgres,
		level:    sql.LevelSerializable,
		rare:     true,
	},
	{
		name:     "pq unprepared",
		driver:   "postgres",
		dialect:  dialect.Postgres,
		features: blind(postgres),
		options:  unprepared,
		stores:   true,
		rare:     true,
	},
	{
		name:     "pq unprepared binary parameters",
		driver:   "postgres",
		dialect:  dialect.Postgres,
		features: blind(postgres),
		options:  unprepared,
		binary:   true,
		stores:   true,
		rare:     true,
	},
	{name: "pgx least privileges", driver: "pgx", dialect: dialect.Postgres, features: restricted(postgres)},
	{
		name:     "pgx sqlx pool of one",
		driver:   "pgx",
		dialect:  dialect.Postgres,
		features: single(postgres),
		sqlx:     true,
		rare:     true,
	},
	{
		name:     "pgx partitioned tables",
		driver:   "pgx",
		dialect:  dialect.Postgres,
		features: postgres,
		parts:    true,
		stores:   true,
		rare:     true,
	},
	{
		name:     "pgx repeatable read",
		driver:   "pgx",
		dialect:  dialect.Postgres,
		features: postgres,
		level:    sql.LevelRepeatableRead,
		rare:     true,
	},
	{
		name:     "pgx serializable",
		driver:   "pgx",
		dialect:  dialect.Postgres,
		features: postgres,
		level:    sql.LevelSerializable,
		rare:     true,
	},
	{
		name:     "pgx native",
		dialect:  dialect.Postgres,
		features: postgres,
		mode:     pgx.QueryExecModeCacheStatement,
		rare:     true,
	},
	{
		name:     "pgx native pool of one",
		dialect:  dialect.Postgres,
		features: single(postgres),
		mode:     pgx.QueryExecModeCacheStatement,
	},
	{
		name:     "pgx native serializable",
		dialect:  dialect.Postgres,
		features: postgres,
		mode:     pgx.QueryExecModeCacheStatement,
		level:    sql.LevelSerializable,
	},
	{
		name:     "pgx native cache describe",
		dialect:  dialect.Postgres,
		features: postgres,
		mode:     pgx.QueryExecModeCacheDescribe,
		stores:   true,
		rare:     true,
	},
	{
		name:     "pgx native describe exec",
		dialect:  dialect.Postgres,
		features: postgres,
		mode:     pgx.QueryExecModeDescribeExec,
		stores:   true,
		rare:     true,
	},
	{
		name:     "pgx native exec",
		dialect:  dialect.Postgres,
		features: postgres,
		mode:     pgx.QueryExecModeExec,
		stores:   true,
		rare:     true,
	},
	{
		name:     "pgbouncer pq",
		driver:   "postgres",
		dialect:  dialect.Postgres,
		features: blind(postgres),
		options:  unprepared,
		binary:   true,
		pooler:   true,
		stores:   true,
	},
	{
		name:     "pgbouncer pgx native",
		dialect:  dialect.Postgres,
		features: postgres,
		mode:     pgx.QueryExecModeExec,
		pooler:   true,
		stores:   true,
	},
	{
		name:     "pgx native simple protocol",
		dialect:  dialect.Postgres,
		features: postgres,
		mode:     pgx.QueryExecModeSimpleProtocol,
		stores:   true,
		rare:     true,
	},
}

// suites lists the configurations that are enabled for this run.
var suites = slices.DeleteFunc(slices.Clone(databases), func(d database) bool {
	return d.rare && os.Getenv("WATERMILL_INBOX_FULL") == ""
})

// modes returns the configurations that differ in their statements or in how the driver sends them.
func modes() (ways []database) {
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

// prepareSuite is prepare for a conformance suite. With -short, the suites run once each on SQLite, lib/pq and native
// pgx.
func (d database) prepareSuite(t testing.TB) func(t testing.TB) *uow.UnitOfWork {
	if !slices.Contains([]string{"sqlite", "pq other names", "pgx native", "pgx native serializable"}, d.name) {
		testutil.Extended(t)
	}
	return d.prepare(t)
}

// prepare returns a function that provides an empty database with the library's tables. On Postgres,
// that is a schema. The subtests of parent reuse databases together with their pools, because
// starting a backend and filling its caches costs more than most subtests.
func (d database) prepare(parent testing.TB) func(t testing.TB) *uow.UnitOfWork {
	tables, err := migrate.Print(d.dialect)
	require.NoError(parent, err)

	if d.pooler {
		// A pooler does not pass on a client's search_path, so all subtests use the schema public.
		_, through := servicetest.PgBouncerDSN(parent)
		next := tables
		return func(t testing.TB) *uow.UnitOfWork {
			script := next
			next = d.resetScript()
			return d.open(t, d.parameter(t, through, "connect_timeout", "60"), script)
		}
	}

	create := d.sqliteFiles
	if d.driver != "sqlite" {
		create = d.postgresSchemas
	}

	newDatabase := create(parent, tables)
	var reuse testutil.Reuse[reusable]
	return func(t testing.TB) *uow.UnitOfWork {
		db := reuse.Take(t, func() reusable { return newDatabase(t) }, func(db reusable) { db.reset(t) })
		return d.unitOfWork(t, db.pool)
	}
}

// parameter adds the given parameter and the driver's parameters to a connection string.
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

// open runs the script tables on a new pool, which is closed when t ends.
func (d database) open(t testing.TB, dsn, tables string) *uow.UnitOfWork {
	p := d.connect(t, dsn)
	p.run(t, tables)
	return d.unitOfWork(t, p)
}

// unitOfWork returns a new unit of work on p, and fails t if it leaks a connection.
func (d database) unitOfWork(t testing.TB, p pool) *uow.UnitOfWork {
	t.Cleanup(func() { p.requireIdle(t) })
	return uow.New(p.beginner, d.dialect).WithIsolation(d.level)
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
}

func TestInbox(t *testing.T) {
	for _, d := range suites {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()

			open := d.prepareSuite(t)
			harness := storetest.InboxHarness{
				Features: d.features,
				New: func(t testing.TB) (*uow.UnitOfWork, storetest.InboxStore) {
					work := open(t)
					return work, inboxstore.New(work, inboxstore.LockWait(storetest.LongWait))
				},
			}

			if !d.features.SingleConnection && !d.features.SingleWriter {
				harness.Impatient = func(t testing.TB) (*uow.UnitOfWork, storetest.InboxStore) {
					work := open(t)
					return work, inboxstore.New(work, inboxstore.LockWait(storetest.ShortWait))
				}
			}

			storetest.Inbox(t, harness)
		})
	}
}
