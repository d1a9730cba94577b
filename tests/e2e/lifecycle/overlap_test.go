//go:build extended

package lifecycle_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// gate pauses the first delivery that reaches a point: before, inside or after the handler.
type gate struct {
	point         string
	taken         atomic.Bool
	reached, open chan struct{}
}

func (g *gate) pass(point string) {
	if g != nil && g.point == point && g.taken.CompareAndSwap(false, true) {
		close(g.reached)
		<-g.open
	}
}

// closeGate replaces the gate. A delivery that waits at the former gate keeps waiting.
func (a *application) closeGate(point string) *gate {
	g := &gate{point: point, reached: make(chan struct{}), open: make(chan struct{})}
	a.gate.Store(g)
	return g
}

// overlap starts the first call, pauses the delivery that it causes, and runs the other calls concurrently in the meantime.
func (a *application) overlap(point string, calls []call) error {
	g := a.closeGate(point)
	errs := make([]error, len(calls))
	var first, others sync.WaitGroup
	first.Go(func() { errs[0] = calls[0]() })
	waitBriefly(g.reached)

	for i := 1; i < len(calls); i++ {
		others.Go(func() { errs[i] = calls[i]() })
	}

	done := make(chan struct{})
	go func() { others.Wait(); close(done) }()
	waitBriefly(done)
	close(g.open)
	<-done
	first.Wait()

	return errors.Join(errs...)
}

// waitBriefly has a limit because a call may cause no delivery, or may block on the paused delivery. The limit only affects the
// interleaving, and the model accepts every interleaving.
func waitBriefly(signal <-chan struct{}) {
	select {
	case <-signal:
	case <-time.After(3 * time.Millisecond):
	}
}

// waitAtMost is like waitBriefly, for a condition that takes several round trips.
func waitAtMost(condition func() bool) {
	for i := 0; i < 30 && !condition(); i++ {
		time.Sleep(time.Millisecond)
	}
}
