package routertest_test

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// site is a migrated database. It is also the testing.TB of its harnesses, and records their findings and notes.
type site struct {
	*testing.T
	pool     *sql.DB
	beginner uow.Beginner
	dialect  dialect.Dialect

	mu       sync.Mutex
	findings []string
	notes    []string
}

// onEachDatabase runs test on each of the named setups, or on all of them.
func onEachDatabase(t *testing.T, test func(*site), setups ...string) {
	if len(setups) == 0 {
		setups = []string{"sqlite", "postgres", "pgx", "mysql"}
	}

	for _, setup := range setups {
		t.Run(setup, func(t *testing.T) { test(openSite(t, setup)) })
	}
}

func openSite(t *testing.T, setup string) *site {
	s := &site{T: t}
	customNames := dialect.Names{Inbox: "shop", Stored: "shop_stored", Failures: "shop_failures", Outbox: "shop_outbox", Version: "shop_version"}

	var dsn string
	var err error
	switch setup {
	case "sqlite":
		s.dialect = dialect.SQLite.WithNames(customNames)
		dsn = "file:" + filepath.Join(t.TempDir(), "shop.db") + "?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_pragma=synchronous(OFF)"
		s.pool, err = sql.Open("sqlite", dsn)
	case "mysql":
		s.dialect = dialect.MySQL
		s.pool, err = mysqluow.Open(servicetest.MySQLDSN(t))
	default:
		s.dialect = dialect.Postgres
		dsn = servicetest.PostgresDSN(t)
		s.pool, err = sql.Open("postgres", dsn)
	}
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.pool.Close() })
	s.beginner = uow.SQL(s.pool)

	if setup == "pgx" {
		pool, err := pgxpool.New(t.Context(), dsn)
		require.NoError(t, err)
		t.Cleanup(pool.Close)

		s.exec("CREATE SCHEMA messaging")
		customNames.Schema = "messaging"
		s.dialect = dialect.Postgres.WithNames(customNames)
		s.beginner = pgxuow.Pool(pool)
	}

	require.NoError(t, migrate.Up(t.Context(), s.pool, s.dialect))
	require.NoError(t, migrate.Throttle(t.Context(), s.pool, s.dialect))
	return s
}

func (s *site) Error(args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.findings = append(s.findings, fmt.Sprint(args...))
}

func (s *site) Log(args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if line := fmt.Sprint(args...); strings.HasPrefix(line, "routertest: ") {
		s.notes = append(s.notes, line)
	}
}

// spell replaces the double quotes around identifiers with those of the database.
func (s *site) spell(statement string) string {
	if s.dialect.Name == dialect.MySQL.Name {
		return strings.ReplaceAll(statement, `"`, "`")
	}
	return statement
}

// exec runs statements on the pool.
func (s *site) exec(statements ...string) {
	s.Helper()
	for _, statement := range statements {
		_, err := s.pool.Exec(s.spell(statement))
		require.NoError(s.T, err, statement)
	}
}

// onPool returns a handler that runs statement outside its transaction.
func (s *site) onPool(statement string) message.NoPublishHandlerFunc {
	return func(*message.Message) error {
		_, err := s.pool.Exec(s.spell(statement))
		return err
	}
}

// inTransaction runs statement in the transaction of m.
func (s *site) inTransaction(h *routertest.Harness, m *message.Message, statement string) error {
	conn, err := h.Work.Conn(m.Context())
	if err != nil {
		return err
	}

	_, err = conn.Exec(m.Context(), s.spell(statement))
	return err
}

func (s *site) newHarness(exemptions ...routertest.Exemptions) *routertest.Harness {
	h := routertest.New(s, router.Config{UnitOfWork: uow.New(s.beginner, s.dialect)})
	h.Rehearse(exemptions...)
	return h
}

// deliverTo adds a handler whose name is also its topic, and delivers a message that must succeed.
func (s *site) deliverTo(h *routertest.Harness, name string, cfg router.SubscriberConfig, fn message.NoPublishHandlerFunc) {
	s.Helper()
	h.Router.AddConsumerHandler(name, name, router.Configure(h.Subscriber, cfg), fn)
	require.NoError(s.T, h.Deliver(name, message.NewMessage("1", nil)))
}

// requireFindings checks that there is one finding for each of the texts, in order.
func (s *site) requireFindings(texts ...string) {
	s.Helper()
	require.Len(s.T, s.findings, len(texts))
	for i, text := range texts {
		require.Contains(s.T, s.findings[i], text)
	}
}
