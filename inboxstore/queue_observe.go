package inboxstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/base/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// maxObserved limits the number of observed consumers that have no handler in this process. Their
// names may come from external input, so metric cardinality needs a limit.
const maxObserved = 100

// Observe exports the counts of [Store.Stored] as OpenTelemetry gauges until stop is called. If
// provider is nil, the global provider is used. A router calls Observe automatically for its
// handlers.
//
// The gauges are watermill_inbox.stored.depth, by consumer and state, and
// watermill_inbox.stored.oldest_age, by consumer. They cover the names that the consumers function
// returns. They also cover up to 100 other consumers that have stored messages, because those
// messages may have no handler.
//
// The gauge watermill_inbox.paused is 1 for a paused consumer and 0 for the others. Up to 100
// paused consumers are observed in addition to those above.
//
// The database is queried only when metrics are collected, and at most every 5 seconds. One
// statement counts the messages of all consumers. While the database is unavailable, the gauges
// report no values and collection is not blocked.
//
// Until stop is called, Observe also saves the activity counts that the console shows, for the
// handlers of this process. It writes them every 10 seconds if there are any. During that time,
// [Store.ForgetProcessed] treats the names that consumers returns as live.
func (s *Store) Observe(provider metric.MeterProvider, consumers func() []string) (stop func()) {
	if s.Validate() == nil {
		defer s.operator.observers.addUntil(&stop, consumers)
	}
	defer activity.Accompany(s.UnitOfWork(), &stop)

	return observe(provider, func(ctx context.Context) ([]string, error) {
		own := consumerNames(consumers)
		stored, err := s.StoredConsumers(ctx)
		others := slices.DeleteFunc(stored, func(name string) bool { return slices.Contains(own, name) })
		return slices.Concat(own, others[:min(len(others), maxObserved)]), err
	}, s)
}

// consumerNames returns the result of consumers, or nil if that function is nil. A program that has no
// handlers passes nil to export metrics only for the consumers found in the database.
func consumerNames(consumers func() []string) []string {
	if consumers == nil {
		return nil
	}
	return consumers()
}

// observedStore is a *Store or a *Memory, which may be nil. Its Pauses method then fails.
type observedStore interface {
	Acceptor
	pauses.Source
}

func observe(
	provider metric.MeterProvider,
	consumers func(context.Context) ([]string, error),
	store observedStore,
) (stop func()) {
	return telemetry.Observe(provider, telemetry.Stored, func(ctx context.Context) ([]telemetry.Depth, error) {
		names, err := consumers(ctx)
		if err != nil {
			return nil, err
		}

		list, err := store.Pauses(ctx)
		if err != nil && !errors.Is(err, errors.ErrUnsupported) {
			return nil, err
		}

		paused := map[string]bool{}
		limit := len(names) + maxObserved
		for _, p := range list {
			paused[p.Name] = true
			if len(names) < limit && !slices.Contains(names, p.Name) {
				names = append(slices.Clip(names), p.Name)
			}
		}

		var depths []telemetry.Depth
		counts := countTogether(ctx, store.components().queue, names)
		for _, consumer := range names {
			now, age, err := countStored(ctx, counts, consumer)
			if err != nil {
				return nil, err
			}

			depths = append(depths, telemetry.Depth{
				Consumer: consumer,
				States: map[string]int64{
					"accepted": now.Accepted,
					"leased":   now.Leased,
					"dead":     now.Dead,
					"waiting":  now.Waiting,
				},
				OldestAge: age,
				Paused:    paused[consumer],
			})
		}

		return depths, nil
	})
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
	consumers, err := s.StoredConsumers(ctx)
	if err != nil {
		return nil, err
	}

	counts := countTogether(ctx, s.queue, consumers)
	for _, consumer := range consumers {
		backlog, err := s.queue.backlogOf(ctx, counts, consumer)
		if err != nil {
			return nil, wrap("backlog", err)
		}
		all = append(all, backlog...)
	}

	return all, nil
}

func (s *sqlQueue) backlogOf(ctx context.Context, counts queueCounts, consumer string) (byTopic []Backlog, err error) {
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

	if leased {
		rest.Stalled = 0
	}

	if rest.Pending+rest.Dead > 0 {
		scanTopic := func(scan sqlrun.Scan) (Backlog, error) {
			b := rest
			err := scan(&b.Topic, &b.Pending, &b.Dead)
			return b, err
		}

		args := []any{consumer, outboxstore.StatsLimit}
		byTopic, err = sqlrun.OwnAll(ctx, s.db, s.sql.countByTopic, args, scanTopic, uow.ReadOnly())
		if err != nil {
			return nil, err
		}
	}

	for _, b := range byTopic {
		rest.Pending = max(0, rest.Pending-b.Pending)
		rest.Dead = max(0, rest.Dead-b.Dead)
	}

	if rest.Pending+rest.Dead > 0 {
		byTopic = append(byTopic, rest)
	}

	return byTopic, nil
}
