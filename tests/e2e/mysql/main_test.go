//go:build extended

package mysql_test

import (
	"database/sql"
	"os"
	"slices"
	"strings"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/storetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

func TestMain(m *testing.M) {
	dsn := os.Getenv(counterDSN)
	if dsn == "" {
		goleak.VerifyTestMain(m)
	} else if err := runCounter(dsn, os.Getenv(counterSetup)); err != nil {
		panic(err)
	}
}

// way is a database configuration on which the suites run.
type way struct {
	name     string
	dialect  dialect.Dialect
	features storetest.Features
	sqlx     bool
	set      string // extra connection string parameters
	rare     bool   // runs only with WATERMILL_INBOX_FULL, because other configurations cover it
}

var (
	features = storetest.Features{
		Rows: `SELECT count(*) FROM inbox_messages WHERE state = 'p'`,
		// Use the status counter. The server's transaction list is a cache that is not refreshed
		// while it is polled frequently.
		Waiting: `SELECT CAST(variable_value AS SIGNED) FROM /*!80000 performance_schema *//*M! information_schema */.global_status
			WHERE variable_name = 'Innodb_row_lock_current_waits'`,
	}
	renamed = dialect.Names{Inbox: "taken", Stored: "kept", Failures: "failed", Outbox: "sent", Version: "taken_version"}
	ways    = slices.DeleteFunc([]way{
		{name: "sql", dialect: dialect.MySQL, features: features, rare: true},
		{name: "sqlx other names", dialect: dialect.MySQL.WithNames(renamed), features: other(features), sqlx: true,
			set: "&parseTime=true&clientFoundRows=true&loc=Pacific%2FMarquesas&time_zone=%27-09:30%27&sql_mode=%27ANSI,TRADITIONAL,NO_BACKSLASH_ESCAPES%27"},
		{name: "pool of one", dialect: dialect.MySQL, features: single(features)},
	}, func(w way) bool { return w.rare && os.Getenv("WATERMILL_INBOX_FULL") == "" })
)

func other(f storetest.Features) storetest.Features {
	f.Rows = `SELECT count(*) FROM taken WHERE state = 'p'`
	return f
}

func single(f storetest.Features) storetest.Features {
	f.SingleConnection = true
	return f
}

// open returns a unit of work on an empty, migrated database. The lock wait timeout is bound, in seconds.
func (w way) open(t testing.TB, bound string) *uow.UnitOfWork {
	return w.connect(t, servicetest.MySQLDSN(t), bound, w.createTables)
}

func (w way) connect(t testing.TB, dsn, bound string, setUp func(testing.TB, *sql.DB)) *uow.UnitOfWork {
	db, err := mysqluow.Open(dsn + "?innodb_lock_wait_timeout=" + bound + w.set)
	require.NoError(t, err)
	db.SetMaxIdleConns(20) // the default closes most connections after each transaction

	if w.features.SingleConnection {
		db.SetMaxOpenConns(1)
	}

	t.Cleanup(func() {
		testutil.RequireIdle(t, db)
		require.NoError(t, db.Close())
	})

	setUp(t, db)
	if w.sqlx {
		return uow.New(uow.SQLX(sqlx.NewDb(db, "mysql")), w.dialect)
	}

	return uow.New(uow.SQL(db), w.dialect)
}

func (w way) createTables(t testing.TB, db *sql.DB) {
	tables, err := migrate.Print(w.dialect)
	require.NoError(t, err)
	for statement := range strings.SplitSeq(tables, ";\n") {
		if !comment(statement) {
			_, err = db.Exec(statement)
			require.NoError(t, err)
		}
	}
}

func comment(statement string) bool {
	for line := range strings.Lines(statement) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "--") {
			return false
		}
	}
	return true
}

// Lock wait timeouts in seconds, set per connection. Tests that expect a timeout use short, which is the minimum.
const (
	long  = "60"
	short = "1"
)

func TestUnitOfWork(t *testing.T) {
	for _, w := range ways {
		t.Run(w.name, func(t *testing.T) {
			open := w.suite(t)
			storetest.UnitOfWork(t, storetest.UnitOfWorkHarness{Features: w.features, New: func(t testing.TB) *uow.UnitOfWork { return open(t, long) }})
		})
	}
}

func TestInbox(t *testing.T) {
	for _, w := range ways {
		t.Run(w.name, func(t *testing.T) {
			open := w.suite(t)
			on := func(bound string) func(t testing.TB) (*uow.UnitOfWork, storetest.InboxStore) {
				return func(t testing.TB) (*uow.UnitOfWork, storetest.InboxStore) {
					work := open(t, bound)
					return work, inboxstore.New(work)
				}
			}

			h := storetest.InboxHarness{Features: w.features, New: on(long)}
			if !w.features.SingleConnection {
				h.Impatient = on(short)
			}

			storetest.Inbox(t, h)
		})
	}
}

func TestLeased(t *testing.T) {
	for _, w := range ways {
		t.Run(w.name, func(t *testing.T) {
			open := w.suite(t)
			storetest.Leased(t, storetest.LeasedHarness{Features: w.features, New: func(t testing.TB) (*uow.UnitOfWork, storetest.LeasedStore) {
				work := open(t, long)
				return work, inboxstore.New(work)
			}})
		})
	}
}

func TestOutbox(t *testing.T) {
	for _, w := range ways {
		if w.features.SingleConnection {
			continue // claims, status updates and admin operations use separate transactions
		}

		t.Run(w.name, func(t *testing.T) {
			open := w.suite(t)
			on := func(bound string) func(t testing.TB) (store, second storetest.OutboxStore) {
				return func(t testing.TB) (store, second storetest.OutboxStore) {
					work := open(t, bound)
					return outboxstore.New(work), outboxstore.New(work)
				}
			}
			storetest.Outbox(t, storetest.OutboxHarness{Features: w.features, New: on(long), Impatient: on(short)})
		})
	}
}

func TestStored(t *testing.T) {
	for _, w := range ways {
		if w.features.SingleConnection {
			continue
		}

		t.Run(w.name, func(t *testing.T) {
			open := w.suite(t)
			on := func(bound string) func(t testing.TB) (store, second storetest.StoredStore) {
				return func(t testing.TB) (store, second storetest.StoredStore) {
					work := open(t, bound)
					return inboxstore.New(work), inboxstore.New(work)
				}
			}
			storetest.Stored(t, storetest.StoredHarness{Features: w.features, New: on(long), Impatient: on(short)})
		})
	}
}

func TestFind(t *testing.T) {
	for _, w := range ways {
		if w.features.SingleConnection {
			continue
		}

		t.Run(w.name, func(t *testing.T) {
			open := w.suite(t)
			storetest.Find(t, storetest.FindHarness{New: func(t testing.TB) (storetest.FindingInbox, storetest.FindingOutbox) {
				work := open(t, long)
				return inboxstore.New(work), outboxstore.New(work)
			}})
		})
	}
}
