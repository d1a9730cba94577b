package counts

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Backlog counts the unprocessed stored messages of one consumer and topic. It converts to inboxstore.Backlog, which
// describes the fields.
type Backlog struct {
	Consumer string
	Topic    string
	Pending  int64
	Dead     int64
	Stalled  time.Duration
}

// Backlog counts the unprocessed stored messages of all consumers, by consumer and topic.
func (s *Counter) Backlog(ctx context.Context) (all []Backlog, err error) {
	consumers, err := s.Consumers(ctx)
	if err != nil {
		return nil, err
	}

	counts := prefetchCounts(ctx, s, consumers)
	for _, consumer := range consumers {
		backlog, err := s.backlogOf(ctx, counts, consumer)
		if err != nil {
			return nil, inboxtx.Wrap("backlog", err)
		}
		all = append(all, backlog...)
	}

	return all, nil
}

// backlogOf returns one entry for each topic of the consumer's messages from a broker. If other messages remain, such
// as those that Accept stored, a last entry without a topic counts them. counts supplies the totals of the consumer's
// two queues.
func (s *Counter) backlogOf(
	ctx context.Context,
	counts prefetchedCounter,
	consumer string,
) (byTopic []Backlog, err error) {
	// rest starts as the total of both queues. The counts by topic are subtracted from it below.
	rest := Backlog{Consumer: consumer}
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
		scanTopic := func(scan sqlrun.Scan) (Backlog, error) {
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
