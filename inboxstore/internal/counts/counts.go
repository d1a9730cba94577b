package counts

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Counter counts stored messages. Its methods do not use the transaction of ctx.
type Counter struct {
	db      *sqlrun.Runner
	stored  *sqlqueue.InboxTable
	records *record.Table
}

// NewCounter returns the counter of the queues in stored.
func NewCounter(files *sqlrun.Loader, stored *sqlqueue.InboxTable, records *record.Table) *Counter {
	db := files.Load("inbox_counts.sql")
	return &Counter{db: db, stored: stored, records: records}
}

// Stored holds the number of a consumer's stored messages in each state. It converts to inboxstore.Stored, which
// describes the fields.
type Stored struct {
	Accepted, Leased, Dead int64
	Waiting                int64
}

// OfConsumer describes a consumer's stored messages.
type OfConsumer struct {
	Stored
	OldestAge time.Duration // how long the most overdue message has been due
}

// Count counts one consumer's messages.
func (s *Counter) Count(ctx context.Context, consumer string) (Stored, error) {
	counts, _, err := countStored(ctx, s, consumer)
	return counts, err
}

// CountAll counts the messages of several consumers, usually with one statement. The result has the order of consumers.
func (s *Counter) CountAll(ctx context.Context, consumers []string) ([]OfConsumer, error) {
	prefetched := prefetchCounts(ctx, s, consumers)

	all := make([]OfConsumer, len(consumers))
	for i, consumer := range consumers {
		counts, age, err := countStored(ctx, prefetched, consumer)
		if err != nil {
			return nil, err
		}
		all[i] = OfConsumer{Stored: counts, OldestAge: age}
	}

	return all, nil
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

// stats returns the statistics of one queue. Pass a consumer's name for its accepted and dead
// messages, or the name of its retry queue.
func (s *Counter) stats(ctx context.Context, consumer string) (outboxstore.Stats, error) {
	stats, err := s.stored.Queue(consumer).Stats(ctx, outboxstore.StatsLimit)
	return outboxstore.Stats(stats), inboxtx.Wrap("count stored messages", err)
}

// countRetrying counts the accepted messages that are retrying. StatsLimit limits the rows that it examines.
func (s *Counter) countRetrying(ctx context.Context, consumer string) (n int64, err error) {
	_, err = s.db.RowInReadTx(ctx, "count_retrying", []any{consumer, outboxstore.StatsLimit}, &n)
	return n, err
}

// Consumers lists the queues that have rows, and reduces their names to those of their consumers.
func (s *Counter) Consumers(ctx context.Context) (names []string, err error) {
	err = s.db.InReadTx(ctx, func(ctx context.Context) (err error) {
		names, err = s.records.ListQueues(ctx)
		return err
	})
	if err != nil {
		return nil, inboxtx.Wrap("list consumers", err)
	}

	return record.ConsumersOf(names), nil
}
