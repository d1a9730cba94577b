// Package retries_test has fixed scenarios for failed, blocked, dead and replayed messages.
// Package lifecycle checks the same guarantees with random sequences.
package retries_test

import (
	"context"
	"testing"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var databases = &harness.Pool{PostgresDriver: "pgx", Connections: 4}

func TestMain(m *testing.M) { databases.Main(m) }

var suite = harness.Suite[*app]{
	Pool: databases,
	Private: func(t *testing.T) *app {
		a := newApp(t, inboxstore.New(testdb.New(t).Work), time.Second)
		a.hasFakeClock = true
		return a
	},
	SQL: func(t *testing.T, db *harness.Database) *app {
		s := inboxstore.New(uow.New(db.Beginner, db.Dialect))
		a := newApp(t, s, 200*time.Millisecond)
		a.db = db
		return a
	},
}

var (
	onFakeClock = suite.OnFakeClock
	onAllStores = suite.OnAllStores
	onSQL       = suite.OnSQL
	onEngines   = suite.OnEngines
)

// unchecked skips the schema check at startup, which takes longer than most scenarios.
type unchecked struct{ *inboxstore.Store }

func (unchecked) Check(context.Context) error { return nil }
