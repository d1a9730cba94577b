package inboxstore

import (
	"context"
	"database/sql"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Stored holds the number of a consumer's stored messages in each state. A count of
// [outboxstore.StatsLimit] or more means at least that many.
type Stored struct {
	// Accepted counts the messages stored by Accept that are pending or scheduled, and Leased those
	// that are running. Dead counts dead messages, including those from a broker.
	Accepted, Leased, Dead int64
	// Waiting counts the retrying messages that Accept stored, plus all messages in the consumer's
	// retry queue. That queue holds messages from a broker that are retrying, replayed, running, or
	// blocked behind an earlier message with the same ordering key.
	Waiting int64
}

// Stored counts a consumer's stored messages by state. It does not use the unit of work of ctx.
func (s *Store) Stored(ctx context.Context, consumer string) (Stored, error) {
	if err := s.Validate(); err != nil {
		return Stored{}, err
	}
	counts, _, err := countStored(ctx, s.queue, consumer)
	return counts, err
}

// A queueCounter counts stored messages, with a query each or from a [prefetchedCounter].
type queueCounter interface {
	stats(ctx context.Context, queue string) (outboxstore.Stats, error)
	countRetrying(ctx context.Context, consumer string) (int64, error)
}

// countStored counts a consumer's messages by state, in its main queue (accepted and dead messages) and in its retry
// queue. It also returns how long the most overdue of these messages has been due.
func countStored(ctx context.Context, store queueCounter, consumer string) (Stored, time.Duration, error) {
	// Count the dead rows before the retry queue. A concurrent replay moves dead rows into the
	// retry queue, so the opposite order could miss them in both counts.
	mainQueue, err := store.stats(ctx, consumer)
	if err != nil {
		return Stored{}, 0, err
	}

	retries, err := store.stats(ctx, rowformat.RetryQueue(consumer))
	counts := Stored{
		Accepted: mainQueue.Pending,
		Leased:   mainQueue.Leased,
		Dead:     mainQueue.Dead,
		Waiting:  retries.Pending + retries.Leased,
	}
	age := max(mainQueue.OldestAge, retries.OldestAge)
	if err != nil {
		return counts, age, err
	}
	if mainQueue.Pending == 0 {
		return counts, age, nil
	}

	// The pending messages include those that are retrying, which count as Waiting instead. The two counts may come
	// from different moments, so min keeps Accepted from becoming negative.
	retrying, err := store.countRetrying(ctx, consumer)
	retrying = min(retrying, mainQueue.Pending)
	counts.Waiting += retrying

	// A count that has reached the limit covers only some of the pending rows, and means "at least that many".
	// Subtracting from it would make it look exact.
	if mainQueue.Pending < outboxstore.StatsLimit {
		counts.Accepted -= retrying
	}

	return counts, age, err
}

// countRetrying counts the accepted messages that are retrying. StatsLimit limits the rows that it examines.
func (s *sqlQueue) countRetrying(ctx context.Context, consumer string) (n int64, err error) {
	_, err = s.db.RowInReadTx(ctx, "count_retrying", []any{consumer, outboxstore.StatsLimit}, &n)
	return n, err
}

// StoredConsumers returns the sorted names of all consumers that have stored messages, in any
// state.
func (s *Store) StoredConsumers(ctx context.Context) (names []string, err error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	return s.queue.storedConsumers(ctx)
}

// storedConsumers lists the queues that have rows, and reduces their names to those of their consumers.
func (s *sqlQueue) storedConsumers(ctx context.Context) (names []string, err error) {
	names, err = sqlrun.AllInNewTx(ctx, s.db, "list_queues", nil, sqlrun.Column[string], uow.ReadOnly())
	if err != nil {
		return nil, wrap("list consumers", err)
	}

	return consumersOf(names), nil
}

// consumersOf returns the sorted, distinct consumers for values of inbox_stored's consumer column. That column also
// holds the names of retry queues and of the originals of edited messages, which have suffixes. It overwrites queues.
func consumersOf(queues []string) []string {
	for i, queue := range queues {
		queues[i], _ = rowformat.OriginalOwner(rowformat.Consumer(queue))
	}

	slices.Sort(queues)
	return slices.Compact(queues)
}

// stats returns the statistics of one queue. Pass a consumer's name for its accepted and dead
// messages, or the name of its retry queue.
func (s *sqlQueue) stats(ctx context.Context, consumer string) (outboxstore.Stats, error) {
	stats, err := s.forConsumer(consumer).Stats(ctx, outboxstore.StatsLimit)
	return outboxstore.Stats(stats), wrap("count stored messages", err)
}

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
func prefetchCounts(ctx context.Context, store *sqlQueue, consumers []string) prefetchedCounter {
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
func (s *sqlQueue) countQueues(ctx context.Context, queues []string) (byQueue map[string]queueCount, err error) {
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

// StoredByConsumer is like [Store.Stored] for several consumers, which it counts in one statement.
// [Store.StoredConsumers] lists their names.
func (s *Store) StoredByConsumer(ctx context.Context, consumers ...string) (map[string]Stored, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}

	counts := prefetchCounts(ctx, s.queue, consumers)
	all := make(map[string]Stored, len(consumers))
	for _, consumer := range consumers {
		count, _, err := countStored(ctx, counts, consumer)
		if err != nil {
			return nil, err
		}
		all[consumer] = count
	}

	return all, nil
}
