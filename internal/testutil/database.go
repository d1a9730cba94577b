package testutil

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"
)

const objectInUse = "55006" // SQLSTATE object_in_use

// DropPostgres disconnects all clients of the named database and drops it. It does not use DROP
// DATABASE ... WITH (FORCE), which Postgres 12 lacks.
func DropPostgres(admin *sql.DB, name string) error {
	ctx := context.Background() // a test's context is canceled before its cleanup runs
	if _, err := admin.ExecContext(ctx, "ALTER DATABASE "+name+" ALLOW_CONNECTIONS false"); err != nil {
		return err
	}

	for deadline := time.Now().Add(time.Minute); ; {
		if _, err := admin.ExecContext(ctx, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = $1", name); err != nil {
			return err
		}

		// Postgres waits 5 s for terminated backends to exit. They can take longer on a slow disk,
		// so retry while the database is in use.
		_, err := admin.ExecContext(ctx, "DROP DATABASE "+name)
		var serverErr interface{ SQLState() string }
		if !errors.As(err, &serverErr) || serverErr.SQLState() != objectInUse || time.Now().After(deadline) {
			return err
		}
	}
}

// RequireIdle fails the test if the pool has leaked a connection. It polls for up to a minute,
// because database/sql releases the connection of a canceled transaction in the background.
func RequireIdle(t testing.TB, pool interface{ Stats() sql.DBStats }) {
	t.Helper()
	inUse := func() int { return pool.Stats().InUse }

	// tests/internal/rerun does not rerun a test whose output has the words "connection leaked".
	EventuallyEqual(t, "an idle pool, but a connection leaked", 0, inUse)
}
