package queue

import (
	"context"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/db/notify"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// Run delivers rows until ctx is canceled. If the database is unavailable, it retries with backoff.
//
// When ctx is canceled, Run stops claiming and waits up to DrainTimeout for the deliveries in progress. It then writes
// their results and releases the remaining rows, which can take up to 5 more seconds. Run returns nil, or an error if
// those writes failed. No goroutine outlives Run unless a delivery is stuck.
//
// If the destination panics, Run shuts down in the same way and then panics in the caller's goroutine.
func (e *Engine) Run(ctx context.Context) error {
	defer logline.Flush(e.cfg.Telemetry.logger) // writes the pending summaries of repeated log lines

	// The channel has room for all rows that the engine may lease, even if each is a separate entry.
	r := &run{Engine: e, entries: make(chan queueEntry, 2*e.cfg.Batch), workersIdle: newWakeSignal()}

	// A shutdown ends the work in stages, so each stage has a context. Claims stop first: when ctx is
	// canceled, or when the destination panics.
	claimCtx, stopClaiming := context.WithCancel(ctx)
	defer stopClaiming()
	r.stopClaiming = stopClaiming

	// Deliveries in progress get DrainTimeout to finish.
	deliverCtx, abortDeliveries := context.WithCancel(context.WithoutCancel(ctx))
	defer abortDeliveries()

	// The writes of results must outlast ctx. They are canceled through r.writeDeadline instead, which
	// abortTimer below cancels if the database does not respond.
	writeDeadline, abortWrites := context.WithCancel(context.WithoutCancel(ctx))
	defer abortWrites()
	r.writeDeadline = writeDeadline

	// Results are written and leases are renewed for as long as the workers run.
	uncanceled := context.WithoutCancel(ctx)
	maintenanceCtx, stopMaintenance := context.WithCancel(uncanceled)
	defer stopMaintenance()

	r.startWorker = func() {
		r.workers.Go(func() {
			r.stopOnPanic(func() { r.runWorker(deliverCtx) })
		})
	}

	var background sync.WaitGroup
	background.Go(func() { r.writeOutcomes(maintenanceCtx) })
	background.Go(func() { r.renewLeases(maintenanceCtx) })

	// watchCommits subscribes to the notifications of other processes' commits. It also sets r.standby and
	// r.recheckTimer, which claimLoop reads.
	stopWatching := r.watchCommits(ctx)
	r.claimLoop(claimCtx) // returns when the shutdown begins

	background.Go(stopWatching) // concurrently, so that it does not delay the drain
	drainEnd := time.Now().Add(e.cfg.DrainTimeout)
	abortTimer := time.AfterFunc(e.cfg.DrainTimeout+finalWriteTimeout, abortWrites)
	defer abortTimer.Stop()

	r.stopQueue()
	r.awaitWorkers(drainEnd, abortDeliveries)

	// Buffer an outcome for each remaining row, and write all outcomes.
	r.cfg.Supervisor.DecideHeld()
	r.releaseRemaining()
	stopMaintenance()
	background.Wait()

	// The background writer has stopped, so this writes whatever it has left in the buffer.
	err := r.flushWithRetries(uncanceled, drainEnd)

	// If the destination has panicked, its worker recovered and began this shutdown. The outcomes are now written, so
	// continue the panic in the caller's goroutine.
	if p := r.panicValue(); p != nil {
		panic(p)
	}

	return err
}

// finalWriteTimeout is the time allowed at shutdown, after DrainTimeout, for writing the last results.
const finalWriteTimeout = 5 * time.Second

// run is the state that [Engine.Run] needs and [Engine.RunOnce] does not. Its goroutines work concurrently:
//
//   - [run.claimLoop] claims rows and queues them.
//   - The workers deliver the queued rows.
//   - [run.writeOutcomes] records the results in the table.
//   - [run.renewLeases] renews the leases.
type run struct {
	*Engine
	entries     chan queueEntry // rows for the workers; claim limits keep it from filling unless leases are lost
	workersIdle wakeSignal      // signaled when no worker is delivering

	workers      sync.WaitGroup     // includes the goroutines of [run.awaitLane]
	stopClaiming context.CancelFunc // begins the shutdown

	// startWorker starts one worker goroutine. It is a closure so that its callers need not carry the contexts of the
	// shutdown stages.
	startWorker func()

	standby      *notify.Standby // decides whether this replica claims after a notification
	recheckTimer *time.Timer     // causes one extra claim after a notification; see [recheckAfter]

	// Guarded by the engine's lock.
	runningWorkers               int
	queuedEntries, activeEntries int  // number of entries in the queue, and being delivered
	keysInLastClaim              int  // ignores claims without rows
	stopping                     bool // workers must start no further delivery
	firstPanic                   any  // the value of the destination's first panic
}

// stopQueue closes the queue and releases the rows in it. Each worker exits after its current
// delivery.
func (r *run) stopQueue() {
	r.mu.Lock()
	r.stopping = true
	r.mu.Unlock()

	close(r.entries)
	for entry := range r.entries {
		r.releaseQueued(entry.rows)
	}
}

// awaitWorkers waits during shutdown until the workers exit. If they are still running at the deadline, it cancels
// their deliveries and waits up to one more second.
func (r *run) awaitWorkers(deadline time.Time, abortDeliveries context.CancelFunc) {
	done := make(chan struct{})
	go func() {
		r.workers.Wait()
		close(done)
	}()

	// The first round waits for the calls to finish. The second gives canceled calls time to return, so that their
	// rows can be released. A destination may ignore the cancellation, so Run does not wait longer.
	const waitAfterAbort = time.Second
	for _, wait := range []time.Duration{time.Until(deadline), waitAfterAbort} {
		timer := time.NewTimer(max(0, wait))
		select {
		case <-done:
			timer.Stop()
			return
		case <-timer.C:
			abortDeliveries()
		}
	}

	r.cfg.Telemetry.logDestinationError(logDestinationStuck, context.DeadlineExceeded, nil)
}

// flushWithRetries writes the remaining results to the table during shutdown. It always makes one
// attempt, and retries a failed write until the deadline.
func (r *run) flushWithRetries(ctx context.Context, deadline time.Time) error {
	const retryDelay = 200 * time.Millisecond
	for {
		err := r.flush(ctx)
		if err == nil {
			return nil
		}

		if time.Now().After(deadline) {
			return err
		}
		timeutil.Sleep(ctx, retryDelay)
	}
}

// panicValue returns the value of the destination's first panic, or nil if it has not panicked. It locks r.mu.
func (r *run) panicValue() any {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.firstPanic
}
