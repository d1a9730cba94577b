package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// benchmark is one case: what is measured in turn, and which figures are compared.
type benchmark struct {
	name  string
	lines []line
	// open makes everything ready and returns the sides that take turns.
	open func(t *T) []side
}

// side is one of the things compared. Each call of measure is one round of it.
type side func(t *T) figures

// figures are what one round of a side has found, by name.
type figures map[string]float64

// line is one row of the table: the ratio of two figures, or one figure by itself.
type line struct {
	id, what string // the target's name in the table, and what is compared with what
	unit     string
	// ours and baseline name figures. Without a baseline the figure itself is held against the target.
	ours, baseline string
	target         target
}

// target is a bound on the ratio, or on the figure where there is no baseline. The zero target asks for nothing: the
// figure is stated.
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

// settings are what every case of a run shares.
type settings struct {
	options
	servers
	order *rand.Rand
}

// servers are their addresses, with the rights of a superuser.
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

// Context ends with the run.
func (t *T) Context() context.Context { return t.ctx }

// Cleanup calls fn when the case ends, last registered first.
func (t *T) Cleanup(fn func()) { t.cleanups = append(t.cleanups, fn) }

// Errorf records a failure. It may be called from any goroutine.
func (t *T) Errorf(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.errs = append(t.errs, fmt.Errorf(format, args...))
}

// FailNow ends the case, from its own goroutine.
func (t *T) FailNow() { runtime.Goexit() }

// size is how many messages a measurement handles: n, or hardly any in short mode.
func (t *T) size(n int) int {
	if t.short {
		return min(n, 40)
	}
	return max(1, int(float64(n)*t.scale))
}

// protect calls fn as testing calls a test: a failure or a panic ends it and nothing else.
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

// patience bounds a case: one that waits for a message which never comes fails.
const patience = 30 * time.Minute

// measureCase runs a warm-up and then the rounds, each with its sides in another order.
func measureCase(ctx context.Context, b benchmark, s settings) result {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	t := &T{settings: s, ctx: ctx, cancel: cancel}
	rounds, warmUp := s.rounds, 1
	if s.short {
		rounds, warmUp = 1, 0
	}
	samples := map[string][]float64{}
	t.protect(func() {
		sides := b.open(t)
		for round := range warmUp + rounds {
			found := figures{}
			for _, i := range s.order.Perm(len(sides)) {
				for name, value := range sides[i](t) {
					found[name] = value
				}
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

// rate is n things in the time they took, a second.
func rate(n int, took time.Duration) float64 { return float64(n) / took.Seconds() }
