package inboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/counts"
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

	stored, err := s.counts.Count(ctx, consumer)
	return Stored(stored), err
}

// StoredByConsumer is like [Store.Stored] for several consumers, which it counts in one statement.
// [Store.StoredConsumers] lists their names.
func (s *Store) StoredByConsumer(ctx context.Context, consumers ...string) (map[string]Stored, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}

	counted, err := s.counts.CountAll(ctx, consumers)
	if err != nil {
		return nil, err
	}

	all := make(map[string]Stored, len(consumers))
	for i, consumer := range consumers {
		all[consumer] = Stored(counted[i].Stored)
	}

	return all, nil
}

// StoredConsumers returns the sorted names of all consumers that have stored messages, in any
// state.
func (s *Store) StoredConsumers(ctx context.Context) (names []string, err error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	return s.counts.Consumers(ctx)
}

// Backlog counts the unprocessed stored messages of one consumer and topic. A count of
// [outboxstore.StatsLimit] or more means at least that many.
type Backlog struct {
	Consumer string
	// Topic is set for messages that came from a broker, which are retried or replayed under that
	// topic. It is empty for messages that any handler of the consumer can receive.
	Topic string
	// Pending counts the messages that are pending, scheduled, running or retrying.
	Pending int64
	// Dead counts dead messages.
	Dead int64
	// Stalled is how long the consumer's most overdue message has been due, across all topics. It
	// is 0 while any stored message of the consumer is running.
	Stalled time.Duration
}

// Backlog counts the unprocessed stored messages of all consumers, by consumer and topic. Use it to
// find messages that no handler receives.
func (s *Store) Backlog(ctx context.Context) (all []Backlog, err error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}

	backlog, err := s.counts.Backlog(ctx)
	return convertAll(backlog, func(b counts.Backlog) Backlog { return Backlog(b) }), err
}
