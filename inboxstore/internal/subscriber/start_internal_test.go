package subscriber

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/groupcommit"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func TestStartsAreLimitedUntilTheFirstAnswer(t *testing.T) {
	const workers = 3 * maxInitialStarts
	for fenced, want := range map[bool]int{true: maxInitialStarts, false: workers} {
		synctest.Test(t, func(t *testing.T) {
			db := testdb.New(t)
			files := sqlrun.NewLoader(db.Work)
			queues := NewQueues(files, Parts{Groups: groupcommit.NewDatabase(files)})
			d := &deliverer{
				subscriptionCtx: context.Background(),
				startSlots:      make(chan struct{}, maxInitialStarts),
				firstAckOrNack:  make(chan struct{}),
			}

			// Each start takes a connection, and then waits for this transaction.
			blocker, err := db.Begin()
			require.NoError(t, err)
			starts := func() int { return db.Stats().InUse - 1 }

			var running sync.WaitGroup
			for range workers {
				running.Go(func() {
					outcome, err := d.recordStart(context.Background(), &heldLease{queues: queues})
					assert.NoError(t, err)
					assert.Contains(t, []startOutcome{startAllowed, startLeaseLost}, outcome, "the claims have no rows")
				})
			}

			synctest.Wait()
			assert.Equal(t, maxInitialStarts, starts())

			d.handlerFences.Store(fenced)
			close(d.firstAckOrNack)
			synctest.Wait()
			assert.Equal(t, want, starts())

			require.NoError(t, blocker.Rollback())
			running.Wait()
		})
	}
}
