package retries_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// expireSingly makes all inbox rows two hours older, and purges them one at a time.
func (a *app) expireSingly() {
	a.t.Helper()
	work := a.store.UnitOfWork()
	age := "7200000000"
	if work.Dialect().Name == dialect.Postgres.Name {
		age = "interval '2 hours'"
	}

	require.NoError(a.t, work.Do(a.t.Context(), func(ctx context.Context) error {
		conn, err := work.Conn(ctx)
		if err == nil {
			_, err = conn.Exec(ctx, "UPDATE inbox_messages SET recorded_at = recorded_at - "+age)
		}
		return err
	}))

	testutil.EventuallyEqual(a.t, "the end of the purge", 0, func() int64 {
		n, err := a.store.Purge(a.t.Context(), inboxstore.Retention{Processed: time.Hour}, 1)
		require.NoError(a.t, err)
		return n
	}, beforeDeadline)
}

// The second copy of a paused message is stored under another ID than that of its inbox row. The purge
// must keep that row, whichever batch contains it, and whatever an earlier series of purges has found.
func TestB7_B14_PurgeInBatchesKeepsTheInboxRowsOfStoredCopies(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		h := a.addHook()
		a.sub.IdempotencyKey = nil // a rejected message whose key is empty runs no hook
		a.commitIDs()
		a.sub.OrderingKey = nil
		a.processElsewhere("unrelated")

		b := a.failCopies("retrying")
		b.send(msg("expired"), charge("retrying", "3"))
		a.expireSingly()
		require.EqualValues(t, 1, a.stored().Waiting, "the second copy outlives the purge")

		a.retry()
		a.drain()
		b.send(msg("expired"))
		require.Equal(t, []string{"expired", "retrying", "expired"}, a.effects.all())

		a.expireSingly() // the next series contains only the row of the dead hook
		a.stop()
		a.declined.Store(true)
		b = a.failCopies("dead")
		a.drain()

		dead := a.dead()
		require.Len(t, dead, 2)

		_, err := a.store.DiscardDead(t.Context(), dead[0].Seq)
		require.NoError(t, err)
		a.expireSingly()
		b.send(charge("dead", "3"))
		require.Len(t, h.commits.all(), 1)
	})
}
