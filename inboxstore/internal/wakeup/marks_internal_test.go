package wakeup

import (
	"database/sql"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A row before the mark shows whether a claim has searched all rows. The fake clock prevents periodic full claims.
func TestC8_DueRetriesAndUnblockedKeysCauseNoFullClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, err := sql.Open("sqlite", t.TempDir()+"/test.db?_txlock=immediate&_pragma=synchronous(off)")
		require.NoError(t, err)
		defer db.Close()

		require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))
		work := uow.New(uow.SQL(db), dialect.SQLite)
		stored := sqlqueue.NewInboxTable(work)

		ls := NewListeners(sqlrun.NewLoader(work), stored)
		retries := stored.Queue(rowformat.RetryQueue("c"))
		ls.Add(t.Context(), "c", "", retries, watermill.NopLogger{})

		for name, c := range map[string]struct {
			queue *sqlqueue.Queue
			alarm *alarm
		}{
			"c":                       {queue: ls.SubscribeAccepted("c"), alarm: ls.alarmsOf("c").accepted},
			rowformat.RetryQueue("c"): {queue: retries, alarm: ls.alarmsOf("c").retries},
		} {
			insert := func(due int64) {
				_, err := db.Exec(`INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, due_at)
					VALUES (?, '', ?, x'', '{}', ?)`, name, due, due)
				require.NoError(t, err)
			}

			claimed := func() int {
				<-c.queue.Wake()
				request := queue.ClaimRequest{Owner: "test", Limit: 10, Lease: time.Hour}
				rows, err := c.queue.Claim(t.Context(), request)
				require.NoError(t, err)
				return len(rows)
			}

			const beforeMark, atMark, afterMark = 1e9, 2e9, 3e9
			insert(atMark)
			ls.Wake("c")
			require.Equal(t, 1, claimed(), name)

			// Neither a due retry nor an unblocked key makes a claim find the row before the mark.
			insert(beforeMark)
			insert(afterMark)
			c.alarm.wake()
			require.Equal(t, 1, claimed(), name)

			ls.WakeUnblocked("c")
			require.Zero(t, claimed(), name)

			// An ordinary wake-up does.
			ls.Wake("c")
			require.Equal(t, 1, claimed(), name)
		}
	})
}
