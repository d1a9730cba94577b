package routertest

import (
	"context"
	"runtime"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// This file interrupts the transactions that a leased handler commits with Do. A handler that records a remote call in
// such a transaction usually returns early once that has committed, so an interruption of the final commit alone would
// never repeat the call.
//
// A Do is identified by its call site, because a retry can skip the Do calls that have committed. Each call site is
// interrupted once, which also limits the number of runs.

// interruptedDo is a call site of Do that has been interrupted.
type interruptedDo struct {
	interruption
	site         string
	reachedInRun bool // the current run has reached its commit
	inLoop       bool // one run has reached its commit several times
}

// beforeDoCommits is called in each transaction of the delivery that does not belong to a transactional handler. It ends
// the goroutine to interrupt that transaction. An error would reach the handler, which could then act on it, for example
// with a refund.
func (r *rehearsal) beforeDoCommits(ctx context.Context) {
	if delivery.HandlingIn(ctx).Mode != delivery.InLease || !introspect.ApplicationCalledDo() {
		return
	}

	if interrupts := r.reachDo(ctx, introspect.CallSite()); interrupts {
		runtime.Goexit()
	}
}

// reachDo records the run that is about to commit the Do at site, and reports whether to interrupt it.
func (r *rehearsal) reachDo(ctx context.Context, site string) (interrupts bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.phase != inFirstRun || !r.mayInterrupt(ctx) {
		return false
	}
	if obstacle := obstacleToGoexit(); obstacle != "" {
		r.h.noteOnce("Rehearse does not interrupt the work.Do of handler %q at %s, because %s", r.id.handler, site, obstacle)
		return false
	}

	index := slices.IndexFunc(r.dos, func(do *interruptedDo) bool { return do.site == site })
	if index < 0 {
		do := &interruptedDo{site: site}
		r.dos = append(r.dos, do)
		r.interruptFirstRun(ctx, &do.interruption)
		r.abandonIfTimedOut(ctx)
		return r.phase == rollingBack
	}

	do := r.dos[index]
	if do.reachedInRun {
		do.inLoop = true
	}
	do.reachedInRun = true

	if !do.hasSecondRun {
		r.recordSecondRun(ctx, &do.interruption)
		r.abandonIfTimedOut(ctx)
	}
	return false
}

// compareRunsAtDos applies the rules to each Do that a retry has reached again.
func (r *rehearsal) compareRunsAtDos() {
	for _, do := range r.dos {
		// The two runs of a loop can begin with different elements, as they do in a map.
		if do.hasSecondRun && !do.inLoop {
			r.compareRuns(&do.interruption)
		}
	}
}
