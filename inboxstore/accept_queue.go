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

// queues holds the messages that Accept stored, in one queue per consumer. Each queue is an
// outboxstore.Store on the inbox_stored table.
type queues struct {
	any *outboxstore.Store // not scoped to a consumer

	mu   sync.Mutex
	subs map[string]*outboxstore.Store // queues of the consumers that have subscribed in this process
}

func (s *Store) openQueues() error {
	s.stored.any = outboxstore.NewQueue(s.work, outboxstore.QueueConfig{Package: "inboxstore", Statements: "stored.sql"},
		outboxstore.LockWait(s.lockWait), outboxstore.MaxPayload(s.maxPayload))
	s.stored.subs = map[string]*outboxstore.Store{}
	return s.stored.any.Validate()
}

// queue returns the queue of a consumer. Only queues with subscribers are cached, because only they
// need wake-ups. Caching every queue could use unlimited memory, since consumer names may come from
// external input.
func (q *queues) queue(consumer string) *outboxstore.Store {
	q.mu.Lock()
	defer q.mu.Unlock()
	if known := q.subs[consumer]; known != nil {
		return known
	}
	return q.any.Scope(consumer)
}

// subscribed returns the queue of a consumer and caches it.
func (q *queues) subscribed(consumer string) *outboxstore.Store {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.subs[consumer] == nil {
		q.subs[consumer] = q.any.Scope(consumer)
	}
	return q.subs[consumer]
}

// wakeAccepted makes the consumer's subscribers in this process poll for accepted messages
// immediately. It is needed when messages become due without a call to Accept, for example after a
// replay.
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
	if err == nil {
		err = s.hideErased(ctx, results)
	}
	if err != nil {
		return nil, fmt.Errorf("inboxstore: accept: %w", err)
	}
	return results, nil
}

// sqlQueue is a queue of accepted messages. Completing a message updates both inbox_stored and
// inbox_messages.
type sqlQueue struct {
	*outboxstore.Store
	store *Store
}

func (s *Store) openQueue(consumer string) outboxstore.Source {
	return sqlQueue{s.stored.subscribed(consumer), s}
}

// Complete marks messages as processed.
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
	counts, _, err := stored(ctx, s, consumer)
	return counts, err
}

// stored counts a consumer's messages by state, in its queue of accepted messages and in its retry
// queue. It also returns how long the most overdue of these messages has been due.
func stored(ctx context.Context, store acceptor, consumer string) (Stored, time.Duration, error) {
	// Count the dead rows before the retry queue. A concurrent replay moves dead rows into the
	// retry queue, so the opposite order could miss them in both counts.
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

// countRetrying counts the accepted messages that are retrying.
func (s *Store) countRetrying(ctx context.Context, consumer string) (n int64, err error) {
	if !s.has("count_retrying") {
		return 0, nil
	}
	err = s.runner().Read(ctx, func(ctx context.Context) error {
		_, err := s.runner().Row(ctx, "count_retrying", []any{consumer, outboxstore.StatsLimit}, &n)
		return err
	})
	return n, err
}

// StoredConsumers returns the sorted names of all consumers that have stored messages, in any
// state.
func (s *Store) StoredConsumers(ctx context.Context) (names []string, err error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	err = s.runner().Read(ctx, func(ctx context.Context) (err error) {
		names, err = s.consumers(ctx, "consumers")
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("inboxstore: list consumers: %w", err)
	}
	for i, name := range names {
		names[i], _ = rowformat.OriginalOwner(rowformat.Consumer(name))
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// stats returns the statistics of one queue. Pass a consumer's name for its accepted and dead
// messages, or the name of its retry queue.
func (s *Store) stats(ctx context.Context, consumer string) (outboxstore.Stats, error) {
	if err := s.Validate(); err != nil {
		return outboxstore.Stats{}, err
	}
	stats, err := s.stored.queue(consumer).Stats(ctx)
	if err != nil {
		return stats, fmt.Errorf("inboxstore: count stored messages: %w", err)
	}
	return stats, nil
}
