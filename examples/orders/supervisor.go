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
	pollInterval = 5 * time.Millisecond

	// stallTimeout is how long a pass may make no progress before its missing rows count as lost. It is
	// longer than any lease, any lock wait, and the startup of all processes on a busy machine.
	stallTimeout = time.Minute
)

// runProcesses runs one pass in child processes, which it kills and restarts at random.
func runProcesses(ctx context.Context, cfg config, p pass) (r result, err error) {
	env, err := newEnvironment(ctx, cfg, p)
	if err != nil {
		return result{}, err
	}

	defer func() {
		if cfg.keep && cfg.real {
			_, _ = fmt.Fprintf(cfg.stderr, "orders: keeping schema %s and topics %s and %s\n",
				env.schema, env.topics.Placed, env.topics.Charged)
			err = errors.Join(err, env.db.Close())
			return
		}
		err = errors.Join(err, env.remove(context.WithoutCancel(ctx)))
	}()

	children := newProcessGroup(cfg, env.childConfig(cfg, p))

	// This deferred call runs first, so the processes stop before their tables and queues are
	// removed.
	defer func() { err = errors.Join(err, children.stop()) }()

	s := &supervisor{
		cfg:        cfg,
		env:        env,
		children:   children,
		display:    newProgress(cfg.stderr, p.name, cfg.orders),
		killPoints: killPlan(cfg),
	}
	if err := s.supervise(ctx); err != nil {
		return result{}, err
	}

	c, err := readCounts(ctx, env.db)
	r = newResult(p.name, newFileTally(env.directory), c, cfg.orders)
	r.kills = s.kills
	return r, err
}

// supervisor drives the child processes through one pass.
type supervisor struct {
	cfg      config
	env      *environment
	children *processGroup
	display  *progress

	killPoints []float64 // the remaining kills; see killPlan
	kills      int       // processes killed so far
}

// supervise starts the processes, kills and restarts them until the work is done, and stops them.
//
// RabbitMQ's queue length excludes unacked deliveries, so supervise checks the queues again after
// all processes have stopped. If messages remain, it starts the processes again.
func (s *supervisor) supervise(ctx context.Context) error {
	defer s.display.end()

	for {
		if err := s.children.start(); err != nil {
			return err
		}

		stalled, watchErr := s.watch(ctx)
		stopErr := s.children.stop()
		if err := errors.Join(watchErr, stopErr); err != nil {
			return err
		}

		waiting, err := s.env.countQueued()
		if err != nil {
			return err
		}

		c, err := readCounts(ctx, s.env.db)
		if stalled {
			// A stall is not an error: the result table reports the missing rows as lost.
			_, _ = fmt.Fprintf(s.cfg.stderr,
				"orders: no progress for %s; %d messages are unpublished in the outbox and %d are in consumer queues\n",
				stallTimeout, c.Unfinished, waiting)
			return err
		}
		if err != nil {
			return err
		}

		if waiting == 0 && c.Unfinished == 0 {
			return nil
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
		plan[i] = 0.02 + 0.93*random.Float64() // between 2% and 95% of the work
	}

	slices.Sort(plan)
	return plan
}

// watch kills and restarts processes according to killPoints. It returns when every order is charged and
// shipped, and the outbox and the queues are empty. If there is no progress for the duration
// stallTimeout, it returns with stalled set to true.
func (s *supervisor) watch(ctx context.Context) (stalled bool, err error) {
	ticks := time.NewTicker(pollInterval)
	defer ticks.Stop()

	var last rowCounts
	lastProgress := time.Now()
	for {
		select {
		case <-ticks.C:
		case <-ctx.Done():
			return false, ctx.Err()
		}

		c, err := readCounts(ctx, s.env.db)
		if err != nil {
			return false, err
		}

		if c != last {
			last = c
			lastProgress = time.Now()
		}

		s.display.show(c, fmt.Sprintf(", kills: %d", s.kills))

		if c.done(s.cfg.orders) {
			waiting, err := s.env.countQueued()
			if err != nil {
				return false, err
			}
			if waiting == 0 {
				return false, nil
			}
		}

		if time.Since(lastProgress) > stallTimeout {
			return true, nil
		}

		if err := s.killIfDue(c); err != nil {
			return false, err
		}

		if err := s.children.checkUnexpectedExits(); err != nil {
			return false, err
		}
	}
}

// killIfDue kills and restarts one process if the work has reached the next point of the plan. If no
// process can be killed yet, that point stays in the plan.
func (s *supervisor) killIfDue(c rowCounts) error {
	due := len(s.killPoints) > 0 && c.progress(s.cfg.orders) >= s.killPoints[0]
	if !due {
		return nil
	}

	killed, err := s.children.killOne(c)
	if err != nil {
		return err
	}
	if killed {
		s.killPoints = s.killPoints[1:]
		s.kills++
	}

	return nil
}
