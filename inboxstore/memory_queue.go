package inboxstore

import (
	"context"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/queueapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file holds the queues of a Memory's accepted messages, and counts their contents. Each consumer's queue is
// an outboxstore.Memory, which provides claims, leases and due times. An accepted message also has an inbox row,
// which deduplicates it and outlasts its entry in the queue.
//
// "The lock" is the mutex that all components of a Memory share.

// memoryQueue stores and delivers the accepted messages of a Memory.
type memoryQueue struct {
	mu      *sync.Mutex
	work    *uow.UnitOfWork
	records *memoryRecords
	changes *memoryChanges
	dedup   *memoryDedup

	byConsumer   map[string]*queueapi.Memory
	lastAccepted map[string]int64 // the highest row number in each consumer's queue
	listeners    listeners
}

// memoryAccepted holds the content and state of a message that Accept stored. It is part of the
// message's inbox row, so that Accept can return it when a duplicate arrives.
type memoryAccepted struct {
	envelope outboxstore.Envelope
	seq      int64 // the message's row number
	finished bool  // processed or canceled
	canceled bool  // Cancel or Erase has finished the message without its handler
	erased   bool  // Erase has removed the content
	stripped bool  // only the flags remain, because the content is purged or was never stored
	replayed bool  // the message has been dead
	mustRun  bool  // the message has failed in its handler, or has been dead; see [delivery.Stored.MustRun]

	// fencedBy is the open transaction of the message's handler, or nil. Its commit marks the message as processed,
	// and the message cannot be claimed or changed until it ends.
	fencedBy     uow.Conn
	lease        outboxstore.Lease // the latest claim
	startedToken string            // the token of the latest lease whose delivery has started
}

// validationQueue names a queue that stores nothing, and only checks new messages against the default size limit.
const validationQueue = ""

// largestPayload is the highest value that [MaxPayload] allows.
const largestPayload = 256 << 20

// forConsumer returns the queue of a consumer, and creates it if needed.
func (q *memoryQueue) forConsumer(consumer string) *queueapi.Memory {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.byConsumer[consumer] == nil {
		opts := []outboxstore.Option{outboxstore.LockWait(q.dedup.lockWait)}

		// A replayed dead message never had to pass the default size limit, so the real queues allow the maximum.
		if consumer != validationQueue {
			opts = append(opts, outboxstore.MaxPayload(largestPayload))
		}
		q.byConsumer[consumer] = queueapi.NewMemory(q.work, opts...)
	}

	return q.byConsumer[consumer]
}

// wakeLocked makes the subscribers of both of the consumer's queues claim now. It is for callers that hold the
// lock. They cannot use listeners.wake, which takes the lock to create a missing queue.
func (q *memoryQueue) wakeLocked(consumer string) {
	if accepted := q.byConsumer[consumer]; accepted != nil {
		accepted.WakeUp()
	}
	q.listeners.wakeRetries(consumer, waker.WakeUp)
}

// acceptedHeads returns the row number of the first unprocessed accepted message for each ordering
// key. It skips the inbox rows that an open transaction locks, such as those of an uncommitted Accept. The caller holds
// the lock.
func (q *memoryQueue) acceptedHeads(consumer string) map[string]int64 {
	heads := map[string]int64{}
	for id, row := range q.dedup.rows {
		if id.consumer != consumer || row.lockedBy != nil || !row.isAccepted() {
			continue
		}

		key := row.accepted.envelope.OrderingKey
		head, found := heads[key]
		isFirstSoFar := !found || row.accepted.seq < head
		if key != "" && isFirstSoFar {
			heads[key] = row.accepted.seq
		}
	}

	return heads
}

// isScheduledAfter reports whether the accepted message in row seq has never been claimed and is due
// after t. The caller holds the lock.
//
// Such a message does not block a retry with its ordering key that is due at t.
func (q *memoryQueue) isScheduledAfter(consumer string, seq int64, t time.Time) bool {
	// A row that cannot be read, because it is uncommitted or gone, is not scheduled.
	row, err := q.byConsumer[consumer].Read(context.Background(), seq)
	return err == nil && row.Attempt == 0 && row.Envelope.DueAt.After(t)
}

// findRunningHandler tells ForgetProcessed whether a handler of the consumer may still commit. It returns true if a
// transaction locks one of the consumer's messages, and ForgetProcessed then waits. Otherwise it returns
// errStillHandling if a message is leased, and ForgetProcessed fails. The caller holds the lock.
func (q *memoryQueue) findRunningHandler(ctx context.Context, consumer string) (locked bool, err error) {
	for id, row := range q.dedup.rows {
		if id.consumer != consumer {
			continue
		}
		if row.isLocked() {
			return true, nil
		}

		// There are two kinds of lease: a handler in leased mode has one on the inbox row, and a subscriber has one
		// on an accepted message in the queue. The loop continues, because a locked row takes precedence over the
		// error.
		handlerLeaseLeft, _ := row.leaseLeft()
		if handlerLeaseLeft > 0 || (row.isAccepted() && q.isClaimed(ctx, row)) {
			err = errStillHandling
		}
	}

	// An uncommitted Cancel or Reschedule also locks a message.
	if q.changes.hasPendingFor(consumer) {
		return true, nil
	}

	return false, err
}

// isClaimed reports whether an accepted message has a lease that has not expired. The caller holds the lock.
func (q *memoryQueue) isClaimed(ctx context.Context, row *memoryRow) bool {
	// Read fails for a canceled context, which would make a leased message look free.
	queued, err := q.byConsumer[row.key.Consumer].Read(context.WithoutCancel(ctx), row.accepted.seq)
	return err == nil && queued.LeaseUntil.After(time.Now())
}

// Stored is like [Store.Stored], but checks only the first [MaxPage] accepted messages for
// failures. Later accepted messages are counted as Accepted even if they are retrying.
func (m *Memory) Stored(ctx context.Context, consumer string) (Stored, error) {
	if err := m.requireInit(); err != nil {
		return Stored{}, err
	}
	counts, _, err := countStored(ctx, &m.queue, consumer)
	return counts, err
}

// stats counts the messages of one queue. queueName is a consumer's name, for its accepted and dead messages, or
// the name of its retry queue. All retries count as Pending, also while they run.
func (q *memoryQueue) stats(ctx context.Context, queueName string) (outboxstore.Stats, error) {
	if rowformat.IsRetryQueue(queueName) {
		q.mu.Lock()
		defer q.mu.Unlock()

		var stats outboxstore.Stats

		// OldestAge is how long a retry has been due without being claimed, so leased retries are left out of it.
		for _, r := range q.records.retriesOf(rowformat.Consumer(queueName)) {
			stats.Pending++
			if r.leaseToken == "" {
				stats.OldestAge = max(stats.OldestAge, time.Since(r.due))
			}
		}

		return stats, nil
	}

	consumer := queueName
	stats, err := q.forConsumer(consumer).Stats(ctx)
	q.mu.Lock()
	defer q.mu.Unlock()

	// Dead messages have left the queue, so its own statistics do not include them.
	for id, dead := range q.records.dead {
		row := q.dedup.rows[id]
		superseded := row != nil && row.lockedBy == nil && !conflicts(row.key, dead.key) // the message was redelivered or accepted again
		if id.consumer == consumer && !superseded {
			stats.Dead++
		}
	}

	return stats, err
}

// countRetrying counts the consumer's pending accepted messages that have failed before, among the first MaxPage.
// Stored reports them as Waiting instead of Accepted.
func (q *memoryQueue) countRetrying(ctx context.Context, consumer string) (n int64, err error) {
	rows, err := q.forConsumer(consumer).List(ctx, outboxstore.Filter{State: outboxstore.Pending, Limit: MaxPage})
	for _, row := range rows {
		if row.Rejections > 0 {
			n++
		}
	}
	return n, err
}
