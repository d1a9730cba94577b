package inboxstore

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// queues are the accepted messages, a queue a consumer, on the machinery of the outbox.
type queues struct {
	any *outboxstore.Store // of no consumer

	mu   sync.Mutex
	subs map[string]*outboxstore.Store // of the consumers that have subscribed in this process
}

func (s *Store) openQueues() error {
	s.stored.any = outboxstore.NewQueue(s.work, outboxstore.QueueConfig{Package: "inboxstore", Statements: "stored.sql"},
		outboxstore.LockWait(s.lockWait), outboxstore.MaxPayload(s.maxPayload))
	s.stored.subs = map[string]*outboxstore.Store{}
	return s.stored.any.Validate()
}

// queue gives the queue of a consumer. Only those of subscribers are remembered, because only they
// have somebody to wake; consumers' names may come from outside.
func (q *queues) queue(consumer string) *outboxstore.Store {
	q.mu.Lock()
	defer q.mu.Unlock()
	if known := q.subs[consumer]; known != nil {
		return known
	}
	return q.any.Scope(consumer)
}

// subscribed gives the queue of a consumer, and remembers it.
func (q *queues) subscribed(consumer string) *outboxstore.Store {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.subs[consumer] == nil {
		q.subs[consumer] = q.any.Scope(consumer)
	}
	return q.subs[consumer]
}

// wakeAccepted makes the subscribers of a consumer in this process look at once: messages have become
// due that were not accepted here, such as dead ones that are replayed.
func (s *Store) wakeAccepted(consumer string) { s.stored.queue(consumer).WakeUp() }

func (s *Store) checkStored(envelopes []outboxstore.Envelope) error {
	return s.stored.any.CheckEnvelopes(envelopes...)
}

func (s *Store) appendStored(ctx context.Context, consumer string, envelopes []outboxstore.Envelope) (results []outboxstore.Result, err error) {
	if former, renamed := s.formerNames.Load(consumer); renamed {
		results, err = s.appendRenamed(ctx, consumer, former.(string), envelopes)
	} else {
		results, err = s.stored.queue(consumer).Append(ctx, envelopes...)
	}
	if err != nil {
		return nil, fmt.Errorf("inboxstore: accept: %w", err)
	}
	return results, nil
}

// sqlQueue is a queue whose messages are completed in both tables.
type sqlQueue struct {
	*outboxstore.Store
	store *Store
}

func (s *Store) openQueue(consumer string) outboxstore.Source {
	return sqlQueue{s.stored.subscribed(consumer), s}
}

// Complete marks messages as handled.
func (q sqlQueue) Complete(ctx context.Context, leases []outboxstore.Lease, _ bool) (int, error) {
	if len(leases) == 0 {
		return 0, nil
	}
	seqs, err := q.store.completeOwn(ctx, leases)
	if err != nil {
		return 0, fmt.Errorf("inboxstore: complete: %w", err)
	}
	lost := &outboxstore.LeaseLostError{Op: "complete", Asked: len(leases)}
	for _, l := range leases {
		if !seqs[l.Seq] {
			lost.Lost = append(lost.Lost, l)
		}
	}
	if len(lost.Lost) == 0 {
		return len(seqs), nil
	}
	return len(seqs), lost
}

// Stored is the state of a consumer's accepted messages. A count of outboxstore.StatsLimit or more
// means at least that many.
type Stored struct {
	// Accepted messages wait, due or delayed. Leased ones are delivered or about to be. Dead ones
	// could not be handled.
	Accepted, Leased, Dead int64
	// Waiting messages wait for a retry. A broker's message also counts here while it is blocked, replayed or being retried.
	Waiting int64
}

// Stored counts the accepted, waiting and dead messages of a consumer, in a transaction of its own.
func (s *Store) Stored(ctx context.Context, consumer string) (Stored, error) {
	counts, _, err := stored(ctx, s, consumer)
	return counts, err
}

// stored counts both queues of a consumer, and returns how long its oldest accepted message or retry has been due.
func stored(ctx context.Context, store acceptor, consumer string) (Stored, time.Duration, error) {
	// A replay moves rows from the first queue to the second. In this order they are not missed.
	own, err := store.stats(ctx, consumer)
	if err != nil {
		return Stored{}, 0, err
	}
	retries, err := store.stats(ctx, rowformat.RetryQueue(consumer))
	counts, age := Stored{Accepted: own.Pending, Leased: own.Leased, Dead: own.Dead, Waiting: retries.Pending + retries.Leased}, max(own.OldestAge, retries.OldestAge)
	if err != nil || own.Pending == 0 {
		return counts, age, err
	}
	retrying, err := store.countRetrying(ctx, consumer)
	retrying = min(retrying, own.Pending)
	counts.Waiting += retrying
	if own.Pending < outboxstore.StatsLimit { // otherwise the two counts cover different rows
		counts.Accepted -= retrying
	}
	return counts, age, err
}

// countRetrying counts the accepted messages that wait for a retry.
func (s *Store) countRetrying(ctx context.Context, consumer string) (n int64, err error) {
	if !s.hasLifecycle() {
		return 0, nil
	}
	err = s.read(ctx, func(ctx context.Context) error {
		_, err := s.row(ctx, "count_retrying", []any{consumer, outboxstore.StatsLimit}, &n)
		return err
	})
	return n, err
}

// StoredConsumers names the consumers that have messages in the store, accepted, handled or dead.
func (s *Store) StoredConsumers(ctx context.Context) (names []string, err error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	err = s.read(ctx, func(ctx context.Context) (err error) {
		names, err = s.consumers(ctx, "consumers")
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("inboxstore: stored: %w", err)
	}
	for i, name := range names {
		names[i], _ = rowformat.OriginalOwner(rowformat.Consumer(name))
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// stats is Stored with the age of the oldest message that waits.
func (s *Store) stats(ctx context.Context, consumer string) (outboxstore.Stats, error) {
	if err := s.Validate(); err != nil {
		return outboxstore.Stats{}, err
	}
	stats, err := s.stored.queue(consumer).Stats(ctx)
	if err != nil {
		return stats, fmt.Errorf("inboxstore: stored: %w", err)
	}
	return stats, nil
}
