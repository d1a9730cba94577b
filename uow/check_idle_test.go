package uow_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// atOnce holds n transactions open simultaneously.
func atOnce(t *testing.T, ctx context.Context, work *uow.UnitOfWork, n int) {
	require.NoError(t, work.Do(uow.Detach(ctx), func(ctx context.Context) error {
		if n > 1 {
			atOnce(t, ctx, work, n-1)
		}
		return nil
	}))
}

// A pool that keeps closing and reopening connections causes one warning, with the fix. There is no warning if the
// pool retains enough idle connections or the load is only occasional.
func TestIdleConnectionsThatAreClosed(t *testing.T) {
	for name, test := range map[string]struct {
		open, idle, bursts int // bursts is per five seconds
		pause              time.Duration
		remedy             string
	}{
		"Go's default":        {16, 2, 3, 0, "call SetMaxIdleConns(16) on the pool"},
		"no limit":            {0, 2, 3, 0, "call SetMaxOpenConns and SetMaxIdleConns on the pool, both with the number"},
		"enough":              {16, 16, 3, 0, ""},
		"idle now and then":   {16, 2, 3, time.Minute, ""},
		"hardly ever at work": {16, 2, 1, 0, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { // time advances only when all goroutines are blocked
				db, err := sqlx.Open("sqlite", "file:"+t.TempDir()+"/test.db")
				require.NoError(t, err)
				defer db.Close()

				db.SetMaxOpenConns(test.open)
				db.SetMaxIdleConns(test.idle)

				work := uow.New(uow.SQLX(db), dialect.SQLite)
				var found []health.Warning
				for range 5 {
					if warning, ok := backend.Of(work).IdleWarning(); ok {
						found = append(found, warning)
					}

					for range test.bursts {
						atOnce(t, t.Context(), work, 16)
					}

					time.Sleep(5 * time.Second)
					if test.pause > 0 {
						_, quiet := backend.Of(work).IdleWarning()
						require.False(t, quiet)
						time.Sleep(test.pause)
					}
				}

				if test.remedy == "" {
					require.Empty(t, found)
					return
				}

				require.Len(t, found, 1)
				require.Contains(t, found[0].Remedy, test.remedy)
				require.Equal(t, "the pool's idle limit is too low: in the last 5s, 48 transactions began and 42 reusable connections were closed", found[0].Cause)
			})
		})
	}
}
