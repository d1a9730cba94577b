// Package control_test checks the operator controls on every store: pause, cancel, reschedule,
// erase, recurring messages and the recorded history.
package control_test

import (
	"context"
	"database/sql"
	"testing"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var databases = &harness.Pool{PostgresDriver: "postgres", Connections: 8}

func TestMain(m *testing.M) { databases.Main(m) }

// tables lists the tables that hold data on every engine.
var tables = []string{
	"inbox_messages", "inbox_stored", "inbox_failures", "outbox_messages", "inbox_schema_pauses", "inbox_schema_activity",
	"inbox_schema_attempts", "outbox_messages_schedules", "outbox_messages_recurring", "inbox_schema_routers", "inbox_stored_overruns",
	"inbox_schema_consumers",
}

// stores is an empty inbox and outbox in one database. A test that needs more methods than the
// interfaces have converts the stores to its own interface.
type stores struct {
	work   *uow.UnitOfWork
	inbox  inboxStore
	outbox outboxStore
	db     *sql.DB
	dsn    string // empty on the fake clock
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

func privateStores(t *testing.T) stores {
	db := testdb.New(t)
	return stores{work: db.Work, inbox: inboxstore.New(db.Work), outbox: outboxstore.New(db.Work), db: db.DB}
}

// storesOf returns new stores, as another process would have them.
func storesOf(d *harness.Database) stores { return storesOn(uow.SQL(d.DB), d) }

// borrowedStores returns new stores that reuse the statements that earlier tests have prepared on the database.
func borrowedStores(_ *testing.T, d *harness.Database) stores { return storesOn(d.Beginner, d) }

func storesOn(beginner uow.Beginner, d *harness.Database) stores {
	work := uow.New(beginner, d.Dialect)
	return stores{work: work, inbox: inboxstore.New(work), outbox: outboxstore.New(work), db: d.DB, dsn: d.DSN}
}

var suite = harness.Suite[stores]{Pool: databases, Private: privateStores, SQL: borrowedStores}

var (
	onFakeClock = suite.OnFakeClock
	onSQL       = suite.OnSQL
	onEngines   = suite.OnEngines
)
