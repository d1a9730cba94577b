package control_test

import (
	"database/sql"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/lib/pq"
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

// tables lists the tables that hold data on every engine.
var tables = []string{
	"inbox_messages", "inbox_stored", "inbox_failures", "outbox_messages", "inbox_schema_pauses", "inbox_schema_activity",
	"inbox_schema_attempts", "inbox_stored_marks", "outbox_messages_marks", "outbox_messages_schedules", "outbox_messages_recurring", "inbox_schema_routers",
	"outbox_messages_unclassified",
}

type database struct {
	engine, dsn string
	dialect     dialect.Dialect
	db          *sql.DB
}

// migrated returns a new database with all migrations applied.
func migrated(t testing.TB, engine string) *database {
	d := &database{engine: engine}
	switch engine {
	case "sqlite":
		d.dialect, d.dsn = dialect.SQLite, "file:"+filepath.Join(t.TempDir(), "app.db")+
			"?_txlock=immediate&_pragma=busy_timeout(30000)&_pragma=journal_mode(WAL)&_pragma=synchronous(off)"
	case "postgres":
		d.dialect, d.dsn = dialect.Postgres, servicetest.PostgresDSN(t)
	case "mariadb":
		d.dialect, d.dsn = dialect.MySQL, servicetest.MySQLDSN(t)
	}
	d.connect(t)
	require.NoError(t, migrate.Up(t.Context(), d.db, d.dialect))
	return d
}

func (d *database) connect(t testing.TB) {
	var err error
	connections := 8
	switch d.engine {
	case "mariadb":
		d.db, err = mysqluow.Open(d.dsn)
	case "sqlite":
		connections = 1 // writers queue in the pool instead of sleeping in the busy handler
		fallthrough
	default:
		d.db, err = sql.Open(d.engine, d.dsn)
	}
	require.NoError(t, err)
	db := d.db
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
}

// stores returns new stores, as another process would have them.
func (d *database) stores() stores {
	work := uow.New(uow.SQL(d.db), d.dialect)
	return stores{work: work, inbox: inboxstore.New(work), outbox: outboxstore.New(work), db: d.db, dsn: d.dsn}
}

var databases pool

// pool reuses migrated databases, and drops them after the last test that has retained it.
type pool struct {
	mu       sync.Mutex
	users    int
	idle     []*database
	cleanups []func()
}

func (p *pool) retain(t *testing.T) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.users++
	t.Cleanup(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.users--; p.users == 0 {
			for _, cleanup := range p.cleanups {
				t.Cleanup(cleanup)
			}
			p.idle, p.cleanups = nil, nil
		}
	})
}

// acquire returns an empty database that only t uses.
func (p *pool) acquire(t *testing.T, engine string) *database {
	d := p.take(engine)
	if d == nil {
		d = migrated(outliving{t, p}, engine)
	}
	t.Cleanup(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.idle = append(p.idle, d)
	})
	used := tables
	if engine == "mariadb" {
		used = append([]string{"outbox_messages_ids"}, tables...)
	}
	for _, table := range used {
		_, err := d.db.ExecContext(t.Context(), "DELETE FROM "+table)
		require.NoError(t, err)
	}
	return d
}

func (p *pool) take(engine string) (d *database) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.IndexFunc(p.idle, func(d *database) bool { return d.engine == engine }); i >= 0 {
		d = p.idle[i]
		p.idle = slices.Delete(p.idle, i, i+1)
	}
	return d
}

// outliving passes a test's cleanup functions to the pool, so that a database outlives that test.
type outliving struct {
	testing.TB
	pool *pool
}

func (o outliving) Cleanup(fn func()) {
	o.pool.mu.Lock()
	defer o.pool.mu.Unlock()
	o.pool.cleanups = append(o.pool.cleanups, fn)
}

func (o outliving) TempDir() string {
	dir, err := os.MkdirTemp("", "control")
	require.NoError(o, err)
	o.Cleanup(func() { require.NoError(o, os.RemoveAll(dir)) })
	return dir
}
