package harness

import (
	"sync"
	"testing"
	"testing/synctest"
)

// Suite runs a package's scenarios, each of which receives a fixture of type F.
type Suite[F any] struct {
	Pool    *Pool
	Private func(*testing.T) F            // builds the fixture on a database of package testdb
	SQL     func(*testing.T, *Database) F // builds the fixture on a borrowed database
}

// OnFakeClock runs a scenario in a synctest bubble, on a private SQLite database. Its transactions take turns.
func (s Suite[F]) OnFakeClock(t *testing.T, run func(*testing.T, F)) {
	synctest.Test(t, func(t *testing.T) { run(t, s.Private(t)) })
}

// OnAllStores runs a scenario on the fake clock and on every engine. It marks t as parallel.
// It runs on SQLite twice, so use [Suite.OnSQL] for a scenario that gains nothing from the fake clock.
func (s Suite[F]) OnAllStores(t *testing.T, run func(*testing.T, F)) {
	t.Run("fake clock", func(t *testing.T) { s.OnFakeClock(t, run) })
	s.OnSQL(t, run)
}

// OnSQL runs a scenario on every engine. It marks t as parallel.
func (s Suite[F]) OnSQL(t *testing.T, run func(*testing.T, F)) {
	s.OnEngines(t, run, "sqlite", "postgres", "mariadb")
}

// OnEngines runs a scenario on the named engines concurrently, and waits for them. It marks t as parallel.
// The databases are reused, so a scenario that leaves a changed schema must use [Pool.Fresh] instead.
func (s Suite[F]) OnEngines(t *testing.T, run func(*testing.T, F), names ...string) {
	t.Parallel()
	var running sync.WaitGroup
	for _, engine := range names {
		running.Go(func() { t.Run(engine, func(t *testing.T) { run(t, s.SQL(t, s.Pool.Borrow(t, engine))) }) })
	}
	running.Wait()
}
