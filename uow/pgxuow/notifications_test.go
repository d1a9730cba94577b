//go:build extended

package pgxuow_test

import (
	"context"
	"database/sql"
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

// Listening depends on the drivers' private fields, which a new version can change.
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
		listen(t, b, func(ctx context.Context, conn notify.Conn) {
			ctx, cancel := context.WithCancel(ctx)
			time.AfterFunc(time.Millisecond, cancel)

			_, err := conn.Wait(ctx)
			require.Error(t, err)
		})
	}
}
