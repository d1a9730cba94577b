//go:build extended

package lifecycle_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

// SQLite has no such mutation, because every write transaction locks the database.
func TestThrottleModelFailsWithoutClaimLock(t *testing.T) {
	t.Parallel()

	for engine, now := range map[string]string{"postgres": "(extract(epoch FROM clock_timestamp()) * 1000000)::bigint", "mariadb": "{now}"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()

			db := newThrottleDatabase(t, engine)
			unlocked := *db
			unlocked.Dialect.SQL = withoutClaimLock(t, db.Dialect.SQL, now)
			step := throttleStep{name: "accept", jobs: slices.Repeat([]job{{work: 60 * time.Millisecond}}, 3)}
			cfg := throttleConfig{Mode: router.Leased, Replicas: 2, Total: throttle.Rule{Running: 1, Starts: 10, Burst: 1}, ClaimDelay: 50 * time.Millisecond}
			require.NoError(t, runThrottled(t.Context(), db, cfg, step), "with the lock")

			// Claims overlap only by chance, and a busy machine needs many runs for that.
			deadline := 5 * *timeout

			var found error
			testutil.EventuallyNoError(t, "overlapping claims to exceed both limits", func() error {
				require.NoError(t, db.Clear())
				_, err := db.Exec("INSERT INTO inbox_stored_throttles (consumer) VALUES ('" + throttledConsumer + "')")
				require.NoError(t, err)

				found = errors.Join(found, runThrottled(t.Context(), &unlocked, cfg, step))
				if !errors.Is(found, errOverRunning) || !errors.Is(found, errOverRate) {
					return errors.Join(errors.New("the model has not reported both limits"), found)
				}
				return nil
			}, testutil.Within(deadline))
		})
	}
}

// withoutClaimLock returns SQL files whose statement lock_throttle only reads the consumer's row.
func withoutClaimLock(t *testing.T, files fs.FS, now string) fs.FS {
	text, err := fs.ReadFile(files, "throttle.sql")
	require.NoError(t, err)
	lock := regexp.MustCompile(`(?s)-- name: lock_throttle\n.*?;\n\n`)
	require.Regexp(t, lock, string(text))

	text = lock.ReplaceAllLiteral(text, []byte("-- name: lock_throttle\nSELECT used, started_at, spare_workers, last_tenant, limit_name, limited_at, "+
		now+", '' FROM inbox_stored_throttles WHERE consumer = $1;\n\n"))
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, files))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "throttle.sql"), text, 0o600))

	return os.DirFS(dir)
}
