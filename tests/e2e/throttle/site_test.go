// Package throttle tests throttled consumers on every database.
package throttle

import (
	"context"
	"database/sql"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	_ "github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

const consumer = "charge"

// site is a migrated database with custom table names.
type site struct {
	t       *testing.T
	db      *sql.DB
	dialect dialect.Dialect
	inbox   *inboxstore.Store
	log     *testlog.Logger

	mu     sync.Mutex
	starts []string // message IDs
}

func onEachDatabase(t *testing.T, test func(*testing.T, *site)) {
	t.Parallel()
	for _, d := range []dialect.Dialect{dialect.SQLite, dialect.Postgres, dialect.MySQL} {
		t.Run(d.Name, func(t *testing.T) {
			t.Parallel()
			test(t, newSite(t, d))
		})
	}
}

var siteNames = dialect.Names{Stored: "shop_stored"}

// The templates have the tables of a site, including the throttle's.
var (
	sqliteTemplate   = testutil.SQLiteTemplate{WAL: true, Prepare: func(db *sql.DB) error { return createTables(db, dialect.SQLite) }}
	postgresTemplate = servicetest.Template{Prepare: func(db *sql.DB) error { return createTables(db, dialect.Postgres) }}
)

func createTables(db *sql.DB, d dialect.Dialect) error {
	d = d.WithNames(siteNames)
	if err := migrate.Up(context.Background(), db, d); err != nil {
		return err
	}
	return migrate.Throttle(context.Background(), db, d)
}

func newSite(t *testing.T, d dialect.Dialect) *site {
	switch d.Name {
	case dialect.SQLite.Name:
		return openSite(t, d, sqliteTemplate.Copy(t))
	case dialect.Postgres.Name:
		return openSite(t, d, postgresTemplate.Copy(t))
	default: // MySQL cannot copy a database
		s := openSite(t, d, servicetest.MySQLDSN(t))
		require.NoError(t, createTables(s.db, d))
		return s
	}
}

// newPlainSite omits the throttle's tables.
func newPlainSite(t *testing.T, d dialect.Dialect) *site {
	var s *site
	switch d.Name {
	case dialect.SQLite.Name:
		s = openSite(t, d, filepath.Join(t.TempDir(), "shop.db"))
	case dialect.Postgres.Name:
		s = openSite(t, d, servicetest.PostgresDSN(t))
	default:
		s = openSite(t, d, servicetest.MySQLDSN(t))
	}

	require.NoError(t, migrate.Up(t.Context(), s.db, s.dialect))
	return s
}

// openSite opens a database without creating tables. The address is a connection string, or the path of a SQLite file.
func openSite(t *testing.T, d dialect.Dialect, address string) *site {
	s := &site{t: t, log: testlog.New(), dialect: d.WithNames(siteNames)}

	var err error
	switch d.Name {
	case dialect.SQLite.Name:
		s.db, err = sql.Open("sqlite", "file:"+address+"?_txlock=immediate&_pragma=busy_timeout(30000)&_pragma=journal_mode(WAL)")
	case dialect.Postgres.Name:
		s.db, err = sql.Open("postgres", address)
	default:
		s.db, err = mysqluow.Open(address)
	}
	require.NoError(t, err)

	s.db.SetMaxIdleConns(10)
	t.Cleanup(func() { require.NoError(t, s.db.Close()) })

	s.inbox = s.newInbox()
	return s
}

func (s *site) newInbox() *inboxstore.Store { return inboxstore.New(uow.New(uow.SQL(s.db), s.dialect)) }

// envelopes returns n messages of a tenant, with the IDs "PREFIX0" and so on.
func envelopes(tenant, key, prefix string, n int) (list []inboxstore.Envelope) {
	for i := range n {
		list = append(list, inboxstore.Envelope{Consumer: consumer,
			Tenant: tenant, OrderingKey: key, Message: message.NewMessage(prefix+strconv.Itoa(i), nil)})
	}
	return list
}

// blocked returns a scheduled message that blocks n due messages.
func blocked(tenant, key string, n int) []inboxstore.Envelope {
	list := envelopes(tenant, key, key+"/", 1+n)
	list[0].DueAt = time.Now().Add(time.Hour)
	return list
}

func (s *site) accept(lists ...[]inboxstore.Envelope) {
	_, err := s.inbox.AcceptOwn(s.t.Context(), slices.Concat(lists...)...)
	require.NoError(s.t, err)
}

func (s *site) record(msg *message.Message) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.starts = append(s.starts, msg.UUID)
	return nil
}

func (s *site) started() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.starts)
}

func (s *site) await(what string, condition func() bool) {
	s.t.Helper()
	testutil.Eventually(s.t, what, condition, testutil.Showing(s.log.String))
}

// awaitRows waits until [site.count] returns want.
func (s *site) awaitRows(want int, from string) {
	s.t.Helper()
	testutil.EventuallyEqual(s.t, "the rows of "+from, want, func() int { return s.count(from) },
		testutil.Showing(s.log.String))
}

func (s *site) awaitStarts(n int) []string {
	s.t.Helper()

	testutil.EventuallyNoError(s.t, fmt.Sprintf("%d starts", n), func() error {
		if started := len(s.started()); started < n {
			return fmt.Errorf("%d messages have started", started)
		}
		return nil
	}, testutil.Showing(s.log.String))
	return s.started()
}

func (s *site) count(from string) (n int) {
	assert.NoError(s.t, s.db.QueryRow("SELECT count(*) FROM "+from).Scan(&n))
	return n
}

func (s *site) exec(statement string) {
	_, err := s.db.Exec(statement)
	require.NoError(s.t, err)
}

func (s *site) subscriber(store *inboxstore.Store, cfg throttle.Config) message.Subscriber {
	cfg.Consumer = consumer
	sub, err := throttle.NewSubscriber(store, cfg)
	require.NoError(s.t, err)
	return sub
}

// harness runs a throttled handler on a manual clock.
func (s *site) harness(cfg throttle.Config, handler message.NoPublishHandlerFunc) *routertest.Harness {
	h := routertest.New(s.t, router.Config{Inbox: s.inbox, Accepted: inboxstore.SubscriberConfig{Logger: s.log}})
	h.Router.AddConsumerHandler(consumer, consumer, s.subscriber(s.inbox, cfg), handler)
	return h
}

// replica runs a throttled handler until the test ends.
func (s *site) replica(settings router.Config, mode router.Mode, cfg throttle.Config, handler message.NoPublishHandlerFunc) {
	store := s.newInbox()
	settings.Inbox = store
	settings.Accepted.Poll = 100 * time.Millisecond
	r, err := router.New(settings, s.log)
	require.NoError(s.t, err)

	r.AddConsumerHandler(consumer, consumer, router.Configure(s.subscriber(store, cfg), router.SubscriberConfig{Mode: mode}), handler)
	testutil.Run(s.t, r)
}

func each(rule throttle.Rule) func(string) throttle.Rule {
	return func(string) throttle.Rule { return rule }
}
