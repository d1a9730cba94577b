package inbox_test

import (
	"context"
	"database/sql"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// H6, B14: only a handler with a dead hook pays for the check that its message is not compensated.
func TestH6_RoundTripsOfADeadHook(t *testing.T) {
	_, dsn := fixture.OpenPostgresDSN(t)
	wire, dsn := newWire(t, dsn)
	work := fixture.PgxNative.Open(t, dsn, 1).Work
	store := inboxstore.New(work)

	roundTrips := func(hook middleware.DeadHook, level sql.IsolationLevel) (n int64) {
		cfg := middleware.InboxConfig{Consumer: func(*message.Message) string { return "billing" }}
		handle := pipeline.Wrap(message.PassthroughHandler, []message.HandlerMiddleware{
			middleware.Attempts(store, middleware.AttemptsConfig{InboxConfig: cfg, OnDead: hook}),
			middleware.UnitOfWork(work, middleware.UnitOfWorkConfig{Isolation: level}),
			middleware.Inbox(store, cfg),
		})

		for range 4 { // the early rounds connect and prepare statements
			before := wire.asked.Load()
			_, err := handle(message.NewMessage(watermill.NewUUID(), nil))
			require.NoError(t, err)
			n = wire.asked.Load() - before
		}
		return n
	}
	hook := func(context.Context, inbox.Dead) error { return nil }

	got := map[string]int64{
		"no hook":              roundTrips(nil, sql.LevelDefault),
		"hook":                 roundTrips(hook, sql.LevelDefault),
		"hook at Serializable": roundTrips(hook, sql.LevelSerializable),
	}

	// The counts include BEGIN and COMMIT. pgx sends BEGIN together with the insert of the inbox row.
	require.Equal(t, map[string]int64{"no hook": 2, "hook": 3, "hook at Serializable": 7}, got)
}
