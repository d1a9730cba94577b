package inboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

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

	backlog, err := s.counts.backlog(ctx)
	return convertAll(backlog, func(b topicBacklog) Backlog { return Backlog(b) }), err
}

// backlogOf returns one entry for each topic of the consumer's messages from a broker. If other messages remain, such
// as those that Accept stored, a last entry without a topic counts them. counts supplies the totals of the consumer's
// two queues.
func (s *queueCounts) backlogOf(
	ctx context.Context,
	counts prefetchedCounter,
	consumer string,
) (byTopic []topicBacklog, err error) {
	// rest starts as the total of both queues. The counts by topic are subtracted from it below.
	rest := topicBacklog{Consumer: consumer}
	leased := false
	for _, queue := range []string{consumer, rowformat.RetryQueue(consumer)} {
		stats, err := counts.stats(ctx, queue)
		if err != nil {
			return nil, err
		}

		rest.Pending += stats.Pending + stats.Leased
		rest.Dead += stats.Dead
		rest.Stalled = max(rest.Stalled, stats.OldestAge)
		leased = leased || stats.Leased > 0
	}

	// A running message shows that a subscriber is working, so the consumer is not stalled.
	if leased {
		rest.Stalled = 0
	}

	if rest.Pending+rest.Dead > 0 {
		scanTopic := func(scan sqlrun.Scan) (topicBacklog, error) {
			b := rest // for Consumer and Stalled; the scan replaces the other fields
			err := scan(&b.Topic, &b.Pending, &b.Dead)
			return b, err
		}

		// count_by_topic counts the consumer's unfinished and dead messages from a broker, by topic. StatsLimit limits
		// the rows that it counts.
		args := []any{consumer, outboxstore.StatsLimit}
		byTopic, err = sqlrun.AllInNewTx(ctx, s.db, "count_by_topic", args, scanTopic, uow.ReadOnly())
		if err != nil {
			return nil, err
		}
	}

	// The counts come from separate statements and each has a limit, so a difference can be negative.
	for _, b := range byTopic {
		rest.Pending = max(0, rest.Pending-b.Pending)
		rest.Dead = max(0, rest.Dead-b.Dead)
	}

	if rest.Pending+rest.Dead > 0 {
		byTopic = append(byTopic, rest)
	}

	return byTopic, nil
}

// topicBacklog counts the unprocessed stored messages of one consumer and topic. It converts to inboxstore.Backlog, which
// describes the fields.
type topicBacklog struct {
	Consumer string
	Topic    string
	Pending  int64
	Dead     int64
	Stalled  time.Duration
}

// backlog counts the unprocessed stored messages of all consumers, by consumer and topic.
func (s *queueCounts) backlog(ctx context.Context) (all []topicBacklog, err error) {
	consumers, err := s.storedConsumers(ctx)
	if err != nil {
		return nil, err
	}

	counts := prefetchCounts(ctx, s, consumers)
	for _, consumer := range consumers {
		backlog, err := s.backlogOf(ctx, counts, consumer)
		if err != nil {
			return nil, wrap("backlog", err)
		}
		all = append(all, backlog...)
	}

	return all, nil
}
