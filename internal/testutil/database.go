package testutil

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const objectInUse = "55006" // an SQLSTATE

// DropPostgres disconnects the clients of a database and drops it. Postgres 12 has no DROP DATABASE ... WITH (FORCE).
func DropPostgres(admin *sql.DB, name string) error {
	ctx := context.Background() // a test's context ends before its cleanup
	if _, err := admin.ExecContext(ctx, "ALTER DATABASE "+name+" ALLOW_CONNECTIONS false"); err != nil {
		return err
	}
	for deadline := time.Now().Add(time.Minute); ; {
		if _, err := admin.ExecContext(ctx, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = $1", name); err != nil {
			return err
		}
		// Postgres waits 5 s for terminated backends to exit. On a slow disk they need longer.
		_, err := admin.ExecContext(ctx, "DROP DATABASE "+name)
		var serverErr interface{ SQLState() string }
		if !errors.As(err, &serverErr) || serverErr.SQLState() != objectInUse || time.Now().After(deadline) {
			return err
		}
	}
}

// RequireIdle fails the test if a connection has leaked.
// It polls because database/sql releases the connection of a canceled transaction in the background.
func RequireIdle(t testing.TB, pool interface{ Stats() sql.DBStats }) {
	t.Helper()
	require.Eventually(t, func() bool { return pool.Stats().InUse == 0 }, time.Minute, time.Millisecond, "a connection leaked")
}
