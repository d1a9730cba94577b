package health

import (
	"context"
	"database/sql"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/premigrated"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// lease keeps its default under the build tag matrix.
var lease time.Duration

// service is a migrated database, and a pool that reaches it through a proxy.
type service struct {
	admin    *sql.DB           // bypasses the proxy
	producer *inboxstore.Store // bypasses the proxy
	proxy    *halfOpenProxy
	native   *pgxpool.Pool // nil with database/sql
	work     *uow.UnitOfWork
	inbox    *inboxstore.Store
}

func eachDriver(t *testing.T, test func(t *testing.T, driver string)) {
	t.Parallel()
	var running sync.WaitGroup // these tests mostly wait, so -parallel should not limit them
	defer running.Wait()
	for _, driver := range []string{"pq", "pgx", "pgxpool", "pgbouncer", "mysql"} {
		running.Go(func() { t.Run(driver, func(t *testing.T) { test(t, driver) }) })
	}
}

func openMySQL(t *testing.T, dsn string) *sql.DB {
	db, err := mysqluow.Open(dsn)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

const mysqlPassword = "Hunter-22"

// createMySQLUser creates a user with the name of its database. The detection of half-open connections examines
// all sessions of the pool's user, so the statements of other tests would delay it.
func createMySQLUser(t *testing.T, admin *sql.DB, database string) {
	_, err := admin.Exec("CREATE USER " + database + " IDENTIFIED BY '" + mysqlPassword + "'")
	require.NoError(t, err)
	t.Cleanup(func() {
		_, err := admin.Exec("DROP USER " + database)
		require.NoError(t, err)
	})
	_, err = admin.Exec("GRANT ALL ON " + database + ".* TO " + database)
	require.NoError(t, err)
}

func newService(t *testing.T, driver string, poolSize int) *service {
	s := &service{}
	d := dialect.Postgres

	limited := func(db *sql.DB, opts ...uow.SQLOption) uow.Beginner {
		db.SetMaxOpenConns(poolSize)
		db.SetMaxIdleConns(poolSize)
		return uow.SQL(db, opts...)
	}

	proxied := func(dsn string) string {
		address, err := url.Parse(dsn)
		require.NoError(t, err)
		s.admin = open(t, "postgres", dsn)
		s.proxy = newHalfOpenProxy(t, address.Host)
		return strings.Replace(dsn, address.Host, s.proxy.address, 1)
	}

	var b uow.Beginner
	switch driver {
	case "pq":
		b = limited(open(t, "postgres", proxied(premigrated.PostgresDSN(t))))
	case "pgx":
		b = limited(open(t, "pgx", proxied(premigrated.PostgresDSN(t))))

	case "pgbouncer":
		direct, through := servicetest.PrivatePgBouncerDSN(t)
		b = limited(open(t, "postgres", proxied(through)+"&binary_parameters=yes"), uow.Unprepared())
		s.admin = open(t, "postgres", direct)

	case "pgxpool":
		cfg, err := pgxpool.ParseConfig(proxied(premigrated.PostgresDSN(t)))
		require.NoError(t, err)
		cfg.MaxConns = int32(poolSize)
		s.native, err = pgxpool.NewWithConfig(t.Context(), cfg)
		require.NoError(t, err)
		t.Cleanup(s.native.Close)

		b = pgxuow.Pool(s.native)

	case "mysql":
		dsn := servicetest.MySQLDSN(t)
		cfg, err := mysql.ParseDSN(dsn)
		require.NoError(t, err)
		s.admin = openMySQL(t, dsn)
		s.proxy = newHalfOpenProxy(t, cfg.Addr)
		d = dialect.MySQL
		createMySQLUser(t, s.admin, cfg.DBName)
		cfg.Addr = s.proxy.address
		cfg.User = cfg.DBName
		cfg.Passwd = mysqlPassword
		b = limited(openMySQL(t, cfg.FormatDSN()))
	}

	t.Cleanup(s.proxy.close)                        // before the pool, which waits for its connections
	if driver == "pgbouncer" || driver == "mysql" { // the others are copies of a migrated database
		require.NoError(t, migrate.Up(t.Context(), s.admin, d))
	}

	s.work = uow.New(b, d)
	s.inbox = inboxstore.New(s.work)
	s.producer = inboxstore.New(uow.New(uow.SQL(s.admin), d).WithoutNotifications())
	return s
}

func (s *service) accept(t *testing.T, id string) {
	_, err := s.producer.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "jobs", Message: message.NewMessage(id, []byte("{}"))})
	require.NoError(t, err)
}

// exec runs a statement in the transaction of ctx, or in a new transaction.
func (s *service) exec(ctx context.Context, statement string) error {
	conn, err := s.work.Conn(ctx)
	if err != nil {
		return s.work.Do(ctx, func(ctx context.Context) error { return s.exec(ctx, statement) })
	}
	_, err = conn.Exec(ctx, statement)
	return err
}

func (s *service) awaitCount(t *testing.T, query string, want int) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		var got int
		assert.NoError(c, s.admin.QueryRow(query).Scan(&got))
		assert.Equal(c, want, got)
	}, wait, 50*time.Millisecond)
}
