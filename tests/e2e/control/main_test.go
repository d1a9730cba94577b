// Package control_test checks the operator controls on every store: pause, cancel, reschedule,
// erase, recurring messages and the recorded history.
package control_test

import (
	"context"
	"database/sql"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

// stores is an empty inbox and outbox in one database. A test that needs more methods than the
// interfaces have converts the stores to its own interface.
type stores struct {
	work   *uow.UnitOfWork
	inbox  inboxStore
	outbox outboxStore
	db     *sql.DB // nil for the memory stores
	dsn    string
}

type pauser interface {
	Pause(ctx context.Context, p inbox.Pause) (bool, error)
	Resume(ctx context.Context, name string) (bool, error)
	Pauses(ctx context.Context) ([]inbox.Pause, error)
}

type inboxStore interface {
	router.Inbox
	pauser
}

type outboxStore interface {
	router.Outbox
	pauser
}

type scenario func(*testing.T, stores)

// inMemory runs a scenario on the memory stores, with a fake clock.
func inMemory(t *testing.T, run scenario) {
	synctest.Test(t, func(t *testing.T) {
		work := uow.NewMemory()
		run(t, stores{work: work, inbox: inboxstore.NewMemory(work), outbox: outboxstore.NewMemory(work)})
	})
}

func onAllStores(t *testing.T, run scenario) {
	t.Run("memory", func(t *testing.T) { inMemory(t, run) })
	onSQL(t, run)
}

func onSQL(t *testing.T, run scenario) { onEngines(t, run, "sqlite", "postgres", "mariadb") }

// onEngines runs a scenario on each engine concurrently. The databases are reused, so a scenario
// that changes the schema must use [migrated] instead.
func onEngines(t *testing.T, run scenario, engines ...string) {
	databases.retain(t)
	t.Parallel() // all tests retain the databases before the first of them continues
	var running sync.WaitGroup
	for _, engine := range engines {
		running.Go(func() { t.Run(engine, func(t *testing.T) { run(t, databases.acquire(t, engine).stores()) }) })
	}
	running.Wait()
}
