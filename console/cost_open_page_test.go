//go:build extended

package console_test

import (
	"database/sql"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/premigrated"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// E9: a page that is left open with the shortest refresh takes less than one round trip per second.
func TestE9_OpenPageCostsLittle(t *testing.T) {
	const refresh, open = 10 * time.Second, 2 * time.Minute // a multiple of the time that each result is cached
	for _, on := range []struct {
		dialect          dialect.Dialect
		driver           string
		dsn              func(testing.TB) string
		now, later, none string
	}{
		{dialect.SQLite, "sqlite", sqliteFile, "unixepoch() * 1000000", "(unixepoch() + 86400) * 1000000", "x''"},
		{dialect.Postgres, "postgres", premigrated.PostgresDSN, "now()", "now() + interval '1 day'", "''"},
	} {
		t.Run(on.driver, func(t *testing.T) {
			dsn := on.dsn(t)
			db := openMigrated(t, on.driver, dsn)
			insert := func(box string, n int, state, due, finished string) {
				into := map[string]string{"inbox": "inbox_stored (consumer, %s) SELECT 'billing',", "outbox": "outbox_messages (%s) SELECT"}[box]
				into = fmt.Sprintf(into, "topic, message_id, state, last_error, payload, metadata, due_at, finished_at")
				_, err := db.Exec(fmt.Sprintf(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d)
					INSERT INTO %s 'orders', '%s' || i, '%[3]s', CASE '%[3]s' WHEN 'dead' THEN 'no rate' END, %s, '{}', %s, %s FROM n`, n, into, state, on.none, due, finished))
				require.NoError(t, err)
			}

			leaveOpen := func(paths ...string) {
				for _, path := range paths {
					t.Run(path, func(t *testing.T) {
						synctest.Test(t, func(t *testing.T) {
							db, err := sql.Open(on.driver, dsn)
							require.NoError(t, err)
							defer func() { require.NoError(t, db.Close()) }()

							db.SetMaxOpenConns(1) // a shared transaction must not wait for a second connection
							get, n, _ := countedPage(t, db, on.dialect)
							var trips int64 // until the last request; the next sample is due exactly when the loop ends
							for range open / refresh {
								get(path)
								synctest.Wait()
								trips = n.Load()
								time.Sleep(refresh)
							}

							t.Log(trips, "round trips")
							require.Positive(t, trips)
							require.Less(t, trips, int64(open/time.Second))
						})
					})
				}
			}

			// These lists also read previews.
			insert("inbox", 2, "dead", on.now, on.now)
			insert("outbox", 2, "forwarded", on.now, on.now)
			leaveOpen("/", "/failures", "/failures?from=1h", "/inbox", "/outbox?state=published", "/outbox?state=pending", "/inbox/1", "/find?id=dead1")

			// These pages count scheduled messages or scan past them, for as many steps as a first page can take.
			insert("outbox", 1500, "pending", on.later, "NULL")
			leaveOpen("/outbox?state=retrying", "/outbox/3")
			insert("inbox", 1500, "accepted", on.later, "NULL")
			leaveOpen("/?range=1h", "/inbox?state=scheduled")
			_, err := db.Exec("DELETE FROM outbox_messages")
			require.NoError(t, err)

			leaveOpen("/inbox?state=retrying")

			// With pending messages, the overview also checks for throttled consumers.
			insert("outbox", 1500, "pending", on.later, "NULL")
			_, err = db.Exec("UPDATE inbox_stored SET due_at = " + on.now + " WHERE message_id = 'accepted1'")
			require.NoError(t, err)
			leaveOpen("/")
			require.NoError(t, migrate.Throttle(t.Context(), db, on.dialect))
			leaveOpen("/", "/inbox?state=scheduled")
		})
	}
}
