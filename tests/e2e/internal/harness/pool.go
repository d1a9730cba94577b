package harness

import (
	"database/sql"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	_ "github.com/go-sql-driver/mysql" // registers the driver
	_ "github.com/jackc/pgx/v5/stdlib" // registers the driver
	_ "github.com/lib/pq"              // registers the driver
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite" // registers the driver

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/premigrated"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

// Pool provides the databases of a test package. The package's TestMain must call [Pool.Main].
type Pool struct {
	PostgresDriver string   // "pgx", or "postgres" for lib/pq
	Connections    int      // see [Database.LimitConnections]
	Setup          []string // statements that run after the migrations

	mu     sync.Mutex
	idle   map[string]*testutil.Reuse[*Database] // by engine
	owners []*owner
}

// Open opens separate connections to an existing database, and closes them when t ends.
func (p *Pool) Open(t testing.TB, engine, dsn string) *Database {
	var (
		db  *sql.DB
		err error
	)

	switch engine {
	case "mariadb":
		db, err = mysqluow.Open(dsn)
	case "postgres":
		db, err = sql.Open(p.PostgresDriver, dsn)
	default:
		db, err = sql.Open(engine, dsn)
	}
	require.NoError(t, err)

	d := Wrap(t, engine, dsn, db)
	d.LimitConnections(p.Connections)
	return d
}

// Fresh returns a new migrated database, and drops it when t ends. It costs far more than [Pool.Borrow]. Use it for
// a test that leaves a changed schema or session, reads the server's statistics, or runs in a synctest bubble.
func (p *Pool) Fresh(t testing.TB, engine string) *Database {
	if engine == "postgres" {
		d := p.Open(t, engine, premigrated.PostgresDSN(t))
		d.setUp(t, p.Setup)
		return d
	}
	d := p.Open(t, engine, NewDSN(t, engine))
	d.Migrate(t, p.Setup...)
	return d
}

// Borrow returns an empty migrated database that only t uses until it ends. The test may change the connection
// limits. The database of a failed test is not reused.
func (p *Pool) Borrow(t testing.TB, engine string) *Database {
	return p.idleOf(engine).Take(t, func() *Database { return p.Fresh(p.newOwner(t), engine) }, func(d *Database) {
		d.LimitConnections(p.Connections)
		require.NoError(t, d.Clear())
	})
}

func (p *Pool) idleOf(engine string) *testutil.Reuse[*Database] {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.idle == nil {
		p.idle = map[string]*testutil.Reuse[*Database]{}
		for name := range engines {
			p.idle[name] = &testutil.Reuse[*Database]{}
		}
	}

	return p.idle[engine]
}

func (p *Pool) newOwner(t testing.TB) *owner {
	p.mu.Lock()
	defer p.mu.Unlock()
	o := &owner{TB: t}
	p.owners = append(p.owners, o)
	return o
}

// Main runs the tests, drops the borrowed databases, and fails if a goroutine has leaked.
func (p *Pool) Main(m *testing.M) { servicetest.VerifyTestMain(dropping{m, p}) }

// dropping runs a package's tests, and then drops the databases of its pool.
type dropping struct {
	tests *testing.M
	pool  *Pool
}

func (d dropping) Run() int {
	code := d.tests.Run()
	var failed atomic.Bool
	var drops sync.WaitGroup
	for _, o := range d.pool.owners {
		o.TB = ended{o.TB, &failed}
		drops.Go(func() {
			for _, cleanup := range slices.Backward(o.cleanups) {
				cleanup()
			}
		})
	}

	drops.Wait()
	if failed.Load() {
		return max(code, 1)
	}

	return code
}

// owner collects cleanup functions, so that a database outlives the test that created it.
type owner struct {
	testing.TB
	cleanups []func()
}

func (o *owner) Cleanup(fn func()) { o.cleanups = append(o.cleanups, fn) }

func (o *owner) TempDir() string {
	dir, err := os.MkdirTemp("", "harness")
	require.NoError(o, err)
	o.Cleanup(func() { require.NoError(o, os.RemoveAll(dir)) })
	return dir
}

// ended reports the failures of cleanup functions. The methods of a test that has ended would panic.
type ended struct {
	testing.TB
	failed *atomic.Bool
}

func (e ended) FailNow() { e.failed.Store(true) }

func (e ended) Errorf(format string, args ...any) {
	e.failed.Store(true)
	_, _ = fmt.Fprintf(os.Stderr, "drop a test database: "+format+"\n", args...)
}
