package counts

import (
	"context"
	"database/sql"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// prefetchedCounter is a store whose counts were read in advance. It queries the store only for the
// queues that are missing.
type prefetchedCounter struct {
	queueCounter
	byQueue map[string]queueCount
}

// queueCount holds the counts of one queue.
type queueCount struct {
	outboxstore.Stats
	retrying int64 // the pending messages that have failed before
}

// prefetchCounts counts the queues of the consumers in one statement.
//
// If the statement fails, the queues are counted separately, which reports any lasting error. Those
// shorter statements may also succeed under the server's statement timeout.
func prefetchCounts(ctx context.Context, store *Counter, consumers []string) prefetchedCounter {
	if len(consumers) == 0 {
		return prefetchedCounter{queueCounter: store}
	}

	queues := make([]string, 0, 2*len(consumers))
	for _, consumer := range consumers {
		queues = append(queues, consumer, rowformat.RetryQueue(consumer))
	}

	byQueue, err := store.countQueues(ctx, queues)
	if err != nil {
		return prefetchedCounter{queueCounter: store}
	}

	// If the statement has left out a consumer's main queue, countStored queries that queue later. A replay in between
	// would move a dead message to the retry queue, and both counts would miss it. Drop the retry queue's count, so
	// that countStored reads it again after the main queue.
	for _, consumer := range consumers {
		if _, counted := byQueue[consumer]; !counted {
			delete(byQueue, rowformat.RetryQueue(consumer))
		}
	}

	return prefetchedCounter{queueCounter: store, byQueue: byQueue}
}

// countQueues counts the named queues with one statement. A result row identifies its queue by its position in
// queues, counted from 1. StatsLimit limits each count. On MySQL, the result omits a queue that has too many rows.
func (s *Counter) countQueues(ctx context.Context, queues []string) (byQueue map[string]queueCount, err error) {
	err = s.db.InReadTx(ctx, func(ctx context.Context) error {
		byQueue = make(map[string]queueCount, len(queues))
		return s.db.Each(ctx, "count_queues", []any{outboxstore.StatsLimit, sqlrun.JSON(queues)}, func(scan sqlrun.Scan) error {
			var position int
			var c queueCount
			var ageMicros sql.NullInt64
			if err := scan(&position, &c.Pending, &c.Leased, &c.Dead, &ageMicros, &c.retrying); err != nil {
				return err
			}

			c.OldestAge = time.Duration(ageMicros.Int64) * time.Microsecond
			byQueue[queues[position-1]] = c
			return nil
		})
	})
	return byQueue, err
}

func (q prefetchedCounter) stats(ctx context.Context, queue string) (outboxstore.Stats, error) {
	if c, counted := q.byQueue[queue]; counted {
		return c.Stats, nil
	}
	return q.queueCounter.stats(ctx, queue)
}

func (q prefetchedCounter) countRetrying(ctx context.Context, consumer string) (int64, error) {
	if c, counted := q.byQueue[consumer]; counted {
		return c.retrying, nil
	}
	return q.queueCounter.countRetrying(ctx, consumer)
}
