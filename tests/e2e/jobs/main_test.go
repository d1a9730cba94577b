// Package jobs_test checks package jobs on SQLite, PostgreSQL and MariaDB.
package jobs_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/jobs"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	maxPayload = 1000
	retryDelay = time.Minute
)

var (
	databases = &harness.Pool{PostgresDriver: "pgx", Connections: 4}
	suite     = harness.Suite[*service]{Pool: databases, SQL: newService}

	errUnavailable = errors.New("the provider is unavailable")
)

func TestMain(m *testing.M) { databases.Main(m) }

type order struct {
	ID      string
	Payment string
}

// A service has the stores of one test, and records the orders that its jobs have shipped.
type service struct {
	t      *testing.T
	db     *harness.Database
	work   *uow.UnitOfWork
	inbox  *inboxstore.Store
	outbox *outboxstore.Store
	log    *testlog.Logger

	// config is for the next router. A failed job runs once more, after retryDelay.
	config router.Config

	mu     sync.Mutex
	orders []string
}

func newService(t *testing.T, db *harness.Database) *service {
	return newServiceOn(t, db, db.Beginner)
}

func newServiceOn(t *testing.T, db *harness.Database, beginner uow.Beginner) *service {
	work := uow.New(beginner, db.Dialect)
	s := &service{
		t:      t,
		db:     db,
		work:   work,
		inbox:  inboxstore.New(work, inboxstore.MaxPayload(maxPayload)),
		outbox: outboxstore.New(work),
		log:    testlog.New(),
	}

	s.config = router.Config{
		Inbox:          s.inbox,
		Strict:         true,
		AcceptWarnings: []string{"database_can_lose_messages"},
		Retry:          router.Retry{Tries: 1, Pauses: []time.Duration{retryDelay}},
	}
	return s
}

func (s *service) newHarness() *routertest.Harness {
	cfg := s.config
	cfg.Outbox = s.outbox
	return routertest.New(s.t, cfg)
}

func (s *service) newRouter() *router.Router {
	r, err := router.New(s.config, s.log)
	require.NoError(s.t, err)
	return r
}

func (s *service) createThrottleTables() {
	if !slices.ContainsFunc(s.db.Tables, func(name string) bool { return strings.Contains(name, "throttle") }) {
		require.NoError(s.t, migrate.Throttle(s.t.Context(), s.db.DB, s.db.Dialect))
		s.db.Migrate(s.t) // lists the new tables, so that they are cleared after the test
	}
}

// ship is a job's handler.
func (s *service) ship(_ context.Context, o order) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.orders = append(s.orders, o.ID)
	return nil
}

func (s *service) shipped() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.orders)
}

// send sends a job in a new transaction.
func send[T any](s *service, job *jobs.Job[T], payload T, opts jobs.Options) error {
	return s.work.Do(s.t.Context(), func(ctx context.Context) error { return job.Send(ctx, payload, opts) })
}
