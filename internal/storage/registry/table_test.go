package registry_test

import (
	"database/sql"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The check for renamed handlers looks for consumers that were present at the router's last start. It would
// miss a rename if another router cleared that mark, and report a false one if the router kept an old mark.
func TestA27_StartClearsAtStartOnlyForItsOwnRouter(t *testing.T) {
	table := newTable(t)
	billing := registry.NewRouter("example.com/shop", "billing")
	start(t, table, billing, "removed")
	start(t, table, registry.NewRouter("example.com/shop", ""), "of the unnamed router")
	start(t, table, registry.NewRouter("example.com/shop", "shipping"), "of another router")
	start(t, table, registry.NewRouter("example.com/warehouse", "billing"), "of another program")

	start(t, table, billing, "added")

	snapshot, err := table.Snapshot(t.Context())
	require.NoError(t, err)
	atStart := map[string]bool{}
	for _, r := range snapshot.Registrations {
		atStart[r.Consumer] = r.AtStart
	}
	require.Equal(t, map[string]bool{
		"removed":               false,
		"added":                 true,
		"of the unnamed router": true,
		"of another router":     true,
		"of another program":    true,
	}, atStart)
}

func newTable(t *testing.T) *registry.Table {
	t.Helper()

	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "test.db")+"?_txlock=immediate&_pragma=synchronous(off)")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))

	return registry.NewTable(uow.New(uow.SQL(db), dialect.SQLite))
}

// start records a startup of router with one consumer.
func start(t *testing.T, table *registry.Table, router registry.Router, consumer string) {
	t.Helper()

	own := registry.Registration{
		Consumer:  consumer,
		Topic:     "orders",
		Router:    router,
		AtStart:   true,
		Retention: time.Hour,
		Details:   &registry.Details{DefaultConsumer: consumer},
	}
	startup := registry.Startup{Router: router, Own: []registry.Registration{own}}
	require.NoError(t, table.Start(t.Context(), startup, func([]registry.Registration) bool { return true }))
}
