//go:build extended

package pgxuow_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
	"github.com/watermill-inbox/watermill-inbox/internal/db/notify"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// The pool reports an empty configuration, as a pool from pgxpool.New2 does.
func TestPoolWithAnEmptyConfiguration(t *testing.T) {
	t.Parallel()

	parsed, err := pgx.ParseConfig(servicetest.PostgresDSN(t))
	require.NoError(t, err)
	config, err := pgxpool.ParseConfig(parsed.ConnString())
	require.NoError(t, err)

	config.ConnConfig = &pgx.ConnConfig{}
	config.BeforeConnect = func(_ context.Context, c *pgx.ConnConfig) error {
		*c = *parsed.Copy()
		return nil
	}

	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	require.NoError(t, err)
	defer pool.Close()

	b := pgxuow.Pool(pool)
	dedicated := func() error { return b.(notify.Driver).Dedicated(t.Context(), func(notify.Conn) error { return nil }) }
	require.NoError(t, dedicated(), "BeforeConnect supplies the configuration")

	config.BeforeConnect = nil // the pool retains the hook, but Config no longer reports it
	require.NoError(t, uow.New(b, dialect.Postgres).Ping(health.BypassPool(t.Context())))

	_, unreadable := introspect.PGXPoolConnect[*pgx.Conn](pool)
	require.Equal(t, unreadable, dedicated())
}
