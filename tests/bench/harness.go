package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// benchmark is one case. It defines the sides to measure and the figures to compare.
type benchmark struct {
	name  string
	lines []line
	// open sets up the case and returns its sides, which are measured in turn.
	open func(t *T) []side
}

// side is one of the compared implementations. Each call measures one round.
type side func(t *T) figures

// figures holds a side's measurements for one round, by name.
type figures map[string]float64

// line is one row of the table: the ratio of two figures, or a single figure.
type line struct {
	id, what string // the row's ID and description
	unit     string
	// ours and baseline are figure names. Without a baseline, the target applies to the figure itself.
	ours, baseline string
	target         target
}

// target is a limit on the ratio, or on the figure if there is no baseline. The zero value sets no limit.
type target struct {
	op    string // "≥", "≤", "<"
	bound float64
}

func atLeast(bound float64) target { return target{"≥", bound} }
func atMost(bound float64) target  { return target{"≤", bound} }

func (t target) met(value float64) bool {
	switch t.op {
	case "≥":
		return value >= t.bound
	case "≤":
		return value <= t.bound
	}
	return value < t.bound
}

// settings are shared by all cases of a run.
type settings struct {
	options
	servers
	order *rand.Rand
}

// servers holds the server addresses, with superuser credentials.
type servers struct{ postgres, rabbitmq, mariadb string }

// T stands in for *testing.T, so that cases can be written with testify: the first failure ends the case.
type T struct {
	settings
	ctx      context.Context
	cancel   context.CancelFunc
	cleanups []func()
	mu       sync.Mutex
	errs     []error
}

// Context returns a context that is canceled when the case or the run ends.
func (t *T) Context() context.Context { return t.ctx }

// Cleanup calls fn when the case ends, last registered first.
func (t *T) Cleanup(fn func()) { t.cleanups = append(t.cleanups, fn) }

// Errorf records a failure. It may be called from any goroutine.
func (t *T) Errorf(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.errs = append(t.errs, fmt.Errorf(format, args...))
}

// FailNow stops the case. It must be called from the case's goroutine.
func (t *T) FailNow() { runtime.Goexit() }

// size returns the number of messages to measure: n times the scale, or at most 40 in short mode.
func (t *T) size(n int) int {
	if t.short {
		return min(n, 40)
	}
	return max(1, int(float64(n)*t.scale))
}

// protect runs fn in a new goroutine, so that FailNow or a panic stops only fn.
func (t *T) protect(fn func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() {
			if p := recover(); p != nil {
				t.Errorf("panic: %v", p)
			}
		}()
		fn()
	}()

	<-done
}

func (t *T) failed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.errs) > 0
}

// patience is the timeout of a case, so that a lost message causes a failure instead of a hang.
const patience = 30 * time.Minute

// measureCase runs a warm-up and then the rounds. It shuffles the sides in each round.
func measureCase(ctx context.Context, b benchmark, s settings) result {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	t := &T{settings: s, ctx: ctx, cancel: cancel}
	rounds := s.rounds
	warmUp := 1
	if s.short {
		rounds = 1
		warmUp = 0
	}

	samples := map[string][]float64{}
	t.protect(func() {
		sides := b.open(t)
		for round := range warmUp + rounds {
			found := figures{}
			for _, i := range s.order.Perm(len(sides)) {
				maps.Copy(found, sides[i](t))
				if t.failed() || ctx.Err() != nil {
					return
				}
			}

			if round < warmUp {
				continue
			}

			for name, value := range found {
				samples[name] = append(samples[name], value)
			}
		}
	})

	for _, cleanup := range slices.Backward(t.cleanups) {
		t.protect(cleanup)
	}

	return judge(b, samples, errors.Join(append(t.errs, ctx.Err())...))
}

// parallel calls fn n times from a number of workers and returns how long that took. The first error ends it.
func parallel(t *T, workers, n int, fn func(ctx context.Context, i int) error) time.Duration {
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)

	var next atomic.Int64
	var group sync.WaitGroup
	began := time.Now()

	for range workers {
		group.Go(func() {
			for ctx.Err() == nil {
				i := int(next.Add(1)) - 1
				if i >= n {
					return
				}

				if err := fn(ctx, i); err != nil {
					cancel(err)
				}
			}
		})
	}

	group.Wait()
	took := time.Since(began)

	if err := context.Cause(ctx); err != nil {
		t.Errorf("%w", err)
		t.FailNow()
	}

	return took
}

// rate returns the number of operations per second.
func rate(n int, took time.Duration) float64 { return float64(n) / took.Seconds() }
