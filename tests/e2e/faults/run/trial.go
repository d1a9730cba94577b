package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// trial is one run, which injects faults, drains the system and checks the result.
type trial struct {
	seed               uint64
	lasts              time.Duration
	broken             string // key of variants
	before             string // this program built from an earlier release, for a rolling deployment
	database, rabbitmq *services.Server
	dir                string // directory for the history and the process logs
	out                io.Writer

	kafka    bool  // use Kafka instead of RabbitMQ
	messages int64 // on Kafka: the minimum number of orders
	switches bool  // on Kafka: a rolling switch of clients replaces the random faults

	cluster *services.Cluster // on Kafka: nodes to kill and freeze, or nil
}

// random returns one of the seed's independent sequences.
func (t trial) random(stream uint64) *rand.Rand { return rand.New(rand.NewPCG(t.seed, stream)) }

// run runs the trial, prints its result and returns the exit code.
func (t trial) run(ctx context.Context) int {
	count := newCounter()
	try := t.try
	if t.kafka {
		try = t.tryKafka
	}

	found, err := try(ctx, count)
	_, _ = fmt.Fprintf(t.out, "%s\n", count)

	if err != nil {
		_, _ = fmt.Fprintf(t.out, "faults: seed %d: %v\n", t.seed, err)
		return statusFailed
	}

	if len(found) > 0 {
		for _, v := range shortest(found) {
			v.print(t.out)
		}
		_, _ = fmt.Fprintf(t.out, "\nfaults: seed %d: violated; what the processes printed, and the whole history: %s\n", t.seed, t.dir)
		return statusViolation
	}

	_, _ = fmt.Fprintf(t.out, "faults: seed %d: 0 violations\n", t.seed)
	return statusOK
}

func (t trial) try(ctx context.Context, count *counter) (found []violation, err error) {
	clock := time.Duration(t.random(0).Int64N(int64(48*time.Hour))) - 24*time.Hour
	_, _ = fmt.Fprintf(t.out, "faults: seed %d, %s, the clock of %s-2 is wrong by %s\n", t.seed, t.lasts, producer, clock.Round(time.Minute))
	common := assignment{Broken: t.broken, Clock: clock, Quorum: t.seed%2 == 0, Rolling: t.before != ""}

	place, err := newSite(ctx, t, common)
	defer func() { err = errors.Join(err, place.leave()) }()
	if err != nil {
		return nil, err
	}

	work := func() ([]violation, error) { return t.disturb(ctx, place, count) }
	if t.before != "" {
		if err := errors.Join(place.run(t.before, 0, 1), migrate.BackTo(ctx, place.db, dialect.Postgres, previousMigration)); err != nil {
			return nil, err
		}
		work = func() ([]violation, error) { return nil, t.roll(ctx, place) }
	}

	if !common.basic() {
		if _, err := place.inbox().Pause(ctx, inbox.Pause{Name: payout}); err != nil { // until fillSlots
			return nil, err
		}
	}

	place.start(producer, forwarder, consumer)
	defer func() { err = errors.Join(err, place.finish(ctx, producer, forwarder, consumer)) }()

	if !common.basic() {
		if err := place.takeOver(ctx); err != nil {
			return nil, errors.Join(err, ctx.Err())
		}

		count.add(takeovers, 1)
		if err := place.fillSlots(ctx); err != nil {
			return nil, errors.Join(err, ctx.Err())
		}
	}

	if found, err = work(); err != nil {
		return nil, err
	}

	if len(found) == 0 {
		if err := place.finish(ctx, producer); err != nil {
			return nil, err
		}

		if !common.basic() {
			if err := place.awaitPaymentCases(ctx); err != nil {
				return nil, err
			}
		}

		if found, err = place.drain(ctx, consumer, forwarder); err != nil {
			return nil, err
		}

		if !common.basic() {
			if err := place.closePayments(ctx, count); err != nil {
				return nil, err
			}
		}

		broken, err := place.violations(ctx)
		if err == nil && t.before != "" {
			err = t.printTotals(ctx, place)
		}
		if err != nil {
			return nil, err
		}

		found = append(found, broken...)
	}

	return found, errors.Join(place.count(ctx, count), tell(ctx, place.db, place.history, found))
}

// enough is the minimum number of orders needed to exercise the handlers' occasional failures.
const enough = 300

// disturb injects faults for t.lasts and then until there are enough orders, because processes start slowly on a busy
// machine. It returns early if it finds a violation.
func (t trial) disturb(ctx context.Context, place *site, count *counter) (found []violation, err error) {
	timed, cancel := context.WithCancel(ctx)
	defer cancel()

	var group errgroup.Group
	group.Go(func() error {
		defer cancel()
		pause(timed, t.lasts)
		return place.await(timed, payoutBacklog+enough)
	})

	for i := range uint64(2) {
		h := &hand{site: place, Rand: t.random(1 + i), first: i == 0}
		group.Go(func() error {
			defer cancel()
			return h.inject(timed, count)
		})
	}

	group.Go(func() error {
		for len(found) == 0 && timed.Err() == nil {
			pause(timed, 5*time.Second)
			found, _ = violations(timed, place.db, place.checks, false) // the database may be unavailable
		}
		cancel()
		return nil
	})

	group.Go(func() error {
		for timed.Err() == nil {
			_ = place.replayPayments(timed) // the database may be unavailable
			pause(timed, time.Second)
		}
		return nil
	})

	err = group.Wait()
	return found, errors.Join(err, ctx.Err())
}

// shortest returns the first violation of each kind and consumer. The input is sorted by history length.
func shortest(found []violation) (first []violation) {
	for _, v := range found {
		if !slices.ContainsFunc(first, func(f violation) bool { return f.what == v.what && f.consumer == v.consumer }) {
			first = append(first, v)
		}
	}
	return first
}
