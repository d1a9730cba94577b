package pgxuow_test

import (
	"context"
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/db/notify"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// Listening depends on the drivers' private fields. This test is in the library's module so that it
// runs with both the oldest and the newest supported versions.
func TestC14_EveryDriverCanListen(t *testing.T) {
	dsn := servicetest.PostgresDSN(t)
	pool, err := pgxpool.New(t.Context(), dsn)
	require.NoError(t, err)
	defer pool.Close()

	beginners := []uow.Beginner{pgxuow.Pool(pool)}
	for _, name := range []string{"postgres", "pgx"} {
		db, err := sql.Open(name, dsn)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, db.Close()) })
		beginners = append(beginners, uow.SQL(db))
	}

	for _, b := range beginners {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		driver := b.(notify.Driver)
		require.NoError(t, driver.Dedicated(ctx, func(conn notify.Conn) error {
			n, err := conn.Exec(ctx, fmt.Sprintf("SELECT 1 WHERE pg_backend_pid() = %d", conn.PID))
			require.NoError(t, err)
			require.EqualValues(t, 1, n)

			_, err = conn.Exec(ctx, "LISTEN test")
			require.NoError(t, err)
			require.NoError(t, driver.ExecOnPool(ctx, "NOTIFY test, 'hello'"))
			payload, err := conn.Wait(ctx)
			require.NoError(t, err)
			require.Equal(t, "hello", payload)

			time.AfterFunc(time.Millisecond, cancel)
			_, err = conn.Wait(ctx)
			require.Error(t, err)
			return nil
		}))

		cancel()
	}
}
