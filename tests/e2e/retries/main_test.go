// Package retries_test has fixed scenarios for failed, blocked, dead and replayed messages.
// Package lifecycle checks the same guarantees with random sequences.
package retries_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

type scenario func(*testing.T, *app)

// inMemory runs a scenario on the memory store, with a fake clock.
func inMemory(t *testing.T, run scenario) {
	synctest.Test(t, func(t *testing.T) { run(t, newApp(t, inboxstore.NewMemory(uow.NewMemory()), time.Second)) })
}

func onAllStores(t *testing.T, run scenario) {
	t.Run("memory", func(t *testing.T) { inMemory(t, run) })
	onSQL(t, run)
}

func onSQL(t *testing.T, run scenario) { onEngines(t, run, "sqlite", "postgres", "mariadb") }

func onEngines(t *testing.T, run scenario, engines ...string) {
	for _, engine := range engines {
		databases[engine].retain(t)
	}
	t.Parallel() // all tests retain their databases before the first of them continues
	var running sync.WaitGroup
	for _, engine := range engines {
		running.Go(func() {
			t.Run(engine, func(t *testing.T) {
				s := databases[engine].acquire(t, engine)
				a := newApp(t, s, 200*time.Millisecond)
				a.cfg.Inbox = unchecked{s}
				run(t, a)
			})
		})
	}
	running.Wait()
}

// unchecked skips the schema check at startup, which takes longer than most scenarios.
type unchecked struct{ *inboxstore.Store }

func (unchecked) Check(context.Context) error { return nil }
