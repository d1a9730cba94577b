package control_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

// unmigrated returns a new database without the tables of migration 3.
func unmigrated(t *testing.T, engine string) *harness.Database {
	d := databases.Fresh(t, engine)
	require.NoError(t, migrate.BackTo(t.Context(), d.DB, d.Dialect, 2))
	return d
}

func TestF7_FeatureStartsWorkingAfterTheMigration(t *testing.T) {
	for _, engine := range []string{"sqlite", "postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()

			d := unmigrated(t, engine)
			s := storesOf(d)
			for range 2 { // the second call knows that the table was missing
				_, err := s.inbox.Pauses(t.Context())
				require.ErrorIs(t, err, errors.ErrUnsupported)
				require.ErrorContains(t, err, "watermill-inbox migrate up")

				require.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error {
					_, err := s.outbox.Pause(ctx, inbox.Pause{Name: "orders"})
					require.ErrorIs(t, err, errors.ErrUnsupported)
					return nil
				}), "the caller's transaction must stay usable")
			}

			require.NoError(t, migrate.Up(t.Context(), d.DB, d.Dialect))
			_, err := s.outbox.Pause(t.Context(), inbox.Pause{Name: "orders"})
			require.NoError(t, err)
			require.Equal(t, []string{"orders"}, pausedNames(t, s.outbox))
			require.Empty(t, pausedNames(t, s.inbox))
		})
	}
}
