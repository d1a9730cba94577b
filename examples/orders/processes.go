package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	lookEvery = 5 * time.Millisecond
	// giveUp is how long a pass may make no progress before its missing rows count as lost. It is
	// longer than any lease, any lock wait, and the startup of all processes on a busy machine.
	giveUp = time.Minute
)

// runProcesses runs one pass in child processes, which it kills and restarts at random.
func runProcesses(ctx context.Context, cfg config, p pass) (r result, err error) {
	place, err := newSite(ctx, cfg, p)
	if err != nil {
		return result{}, err
	}

	defer func() {
		if cfg.keep && cfg.real {
			_, _ = fmt.Fprintf(cfg.stderr, "orders: keeping schema %s and topics %s and %s\n", place.schema, place.topics.Placed, place.topics.Charged)
			err = errors.Join(err, place.db.Close())
			return
		}
		err = errors.Join(err, place.leave(context.WithoutCancel(ctx)))
	}()

	workers := newCrew(cfg, place.assignment(cfg, p))

	// This deferred call runs first, so the processes stop before their tables and queues are
	// removed.
	defer func() { err = errors.Join(err, workers.stop()) }()
	kills, err := supervise(ctx, cfg, p, place, workers)
	if err != nil {
		return result{}, err
	}

	c, err := readCounts(ctx, place.db)
	r = newResult(p.name, newFileTally(place.directory), c, cfg.orders)
	r.kills = kills
	return r, err
}

// supervise starts the processes, kills and restarts them until the work is done, and stops them.
//
// RabbitMQ's queue length excludes unacked deliveries, so supervise checks the queues again after
// all processes have stopped. If messages remain, it starts the processes again.
func supervise(ctx context.Context, cfg config, p pass, place *site, workers *crew) (kills int, err error) {
	shown := newProgress(cfg.stderr, p.name, cfg.orders)
	defer shown.end()

	plan := killPlan(cfg)
	for {
		if err := workers.start(); err != nil {
			return kills, err
		}

		stalled, err := watch(ctx, cfg, place, workers, &plan, &kills, shown)
		if err := errors.Join(err, workers.stop()); err != nil {
			return kills, err
		}

		waiting, err := place.waiting()
		if err != nil {
			return kills, err
		}

		c, err := readCounts(ctx, place.db)
		if stalled {
			_, _ = fmt.Fprintf(cfg.stderr, "orders: no progress for %s; %d messages are unpublished in the outbox and %d are in consumer queues\n",
				giveUp, c.Unfinished, waiting)
		}

		if err != nil || stalled || (waiting == 0 && c.Unfinished == 0) {
			return kills, err
		}
	}
}

// killPlan returns the random points at which to kill a process, as sorted fractions of the total
// work. Using progress instead of time ensures that every kill interrupts work, however fast the
// machine is.
func killPlan(cfg config) []float64 {
	random := rand.New(rand.NewPCG(cfg.seed, 0))
	plan := make([]float64, cfg.kills)
	for i := range plan {
		plan[i] = 0.02 + 0.93*random.Float64()
	}
	slices.Sort(plan)
	return plan
}

// watch kills and restarts processes according to plan. It returns when every order is charged and
// shipped, and the outbox and the queues are empty. If there is no progress for the duration
// giveUp, it returns with stalled set to true.
func watch(ctx context.Context, cfg config, place *site, workers *crew, plan *[]float64, kills *int, shown *progress) (stalled bool, err error) {
	ticks := time.NewTicker(lookEvery)
	defer ticks.Stop()

	var last counts
	moved := time.Now()
	for {
		select {
		case <-ticks.C:
		case <-ctx.Done():
			return false, ctx.Err()
		}

		c, err := readCounts(ctx, place.db)
		if err != nil {
			return false, err
		}

		if c != last {
			last = c
			moved = time.Now()
		}

		shown.show(c, fmt.Sprintf(", kills: %d", *kills))
		if c.done(cfg.orders) {
			if waiting, err := place.waiting(); err != nil || waiting == 0 {
				return false, err
			}
		}

		if time.Since(moved) > giveUp {
			return true, nil
		}

		if len(*plan) > 0 && c.progress(cfg.orders) >= (*plan)[0] {
			killed, err := workers.killOne(c)
			if err != nil {
				return false, err
			}
			if killed {
				*plan, *kills = (*plan)[1:], *kills+1
			}
		}

		if err := workers.check(); err != nil {
			return false, err
		}
	}
}
