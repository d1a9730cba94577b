package outboxstore

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/base/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/base/timeutil"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/schema"
)

// Run publishes messages until ctx is canceled. If the database or the broker is unavailable, Run
// retries with backoff instead of returning.
//
// When ctx is canceled, Run shuts down gracefully. It stops claiming and waits up to DrainTimeout
// for in-flight publish calls. It then records the outcomes and releases the remaining rows, which
// can take up to 5 more seconds. Run returns nil, or an error if those writes failed. No goroutine
// outlives Run unless a publish call is stuck.
//
// If the publisher panics, Run shuts down in the same way and then panics in the caller's
// goroutine. The row that caused the panic stays leased until its lease expires, unless the panic
// makes it dead.
//
// Run first checks the schema version, the tables and the role's privileges, and returns an error that lists what is
// missing. It then writes a heartbeat every 10 seconds, for the console and for migrations. If a migration changes the
// schema version, Run shuts down and returns an error.
//
// Run can be called again after it has returned. A concurrent call returns [ErrRunning].
func (f *Forwarder) Run(ctx context.Context) error {
	const standalone = true
	return f.run(ctx, standalone)
}

// run implements Run. standalone is false if a router's heartbeat covers the forwarder.
func (f *Forwarder) run(ctx context.Context, standalone bool) error {
	if err := f.validate(); err != nil {
		return err
	}

	if !f.running.CompareAndSwap(false, true) {
		return ErrRunning
	}
	defer f.running.Store(false)
	defer logline.Flush(f.cfg.Logger) // writes the pending summaries of repeated log lines

	if standalone && f.isSQLOutbox { // a router checks its own database
		stopHeartbeats, err := f.awaitStartup(ctx)
		if err != nil {
			return err
		}
		defer stopHeartbeats()
	}

	// Save the numbers of published and failed messages to the database, where the console reads them.
	stopActivity := f.startSavingActivity()
	defer stopActivity()

	// The queue has room for all rows that the forwarder may lease, even if each is a separate entry.
	r := &forwarderRun{
		forwarderSession: newSession(ctx, f),
		queue:            make(chan queueEntry, 2*f.cfg.Batch),
		workersIdle:      newWakeSignal(),
	}

	// The store signals a commit to only one of its forwarders, which then wakes the others, its peers.
	leavePeers := r.joinPeers()
	defer leavePeers()

	// A shutdown ends the work in stages, so each stage has a context. Claims stop first: when ctx is
	// canceled, when the publisher panics, or when the schema version changes.
	claimCtx, stopWithCause := context.WithCancelCause(ctx)
	stopClaiming := func() { stopWithCause(nil) }
	defer stopClaiming()
	f.topicPauses.stopRun.Store(&stopWithCause)

	// Publish calls in progress get DrainTimeout to finish.
	publishCtx, abortPublishing := context.WithCancel(context.WithoutCancel(ctx))
	defer abortPublishing()

	// The writes of publish results must outlast ctx. They are canceled through r.writeDeadline instead, which
	// abortTimer below cancels if the database does not respond.
	writeDeadline, abortWrites := context.WithCancel(context.WithoutCancel(ctx))
	defer abortWrites()
	r.writeDeadline = writeDeadline

	// Results are written and leases are renewed for as long as the workers run.
	uncanceled := context.WithoutCancel(ctx)
	maintenanceCtx, stopMaintenance := context.WithCancel(uncanceled)
	defer stopMaintenance()

	r.startWorker = func() {
		r.workers.Go(func() { r.runWorker(publishCtx, stopClaiming) })
	}

	var background sync.WaitGroup
	background.Go(func() { r.writeOutcomes(maintenanceCtx) })
	background.Go(func() { r.renewLeases(maintenanceCtx) })
	if !f.servesInbox() { // the inbox's subscriber applies the pauses of consumers itself
		background.Go(func() { r.watchPauses(claimCtx) })
		if table := storeapi.OutboxOf(f.outbox).Pauses; table != nil {
			background.Go(func() { table.RemoveEnded(claimCtx, f.cfg.Logger) })
		}
	}

	// watchCommits subscribes to the notifications of other processes' commits. It also sets r.standby, r.recheckTimer
	// and r.sourcePolls, which claimLoop reads.
	stopWatching := r.watchCommits(ctx)
	r.claimLoop(claimCtx) // returns when the shutdown begins

	background.Go(stopWatching) // concurrently, so that it does not delay the drain
	drainEnd := time.Now().Add(f.cfg.DrainTimeout)
	abortTimer := time.AfterFunc(f.cfg.DrainTimeout+finalWriteTimeout, abortWrites)
	defer abortTimer.Stop()

	r.stopQueue()
	r.awaitWorkers(drainEnd, abortPublishing)

	// Buffer an outcome for each remaining row, and write all outcomes.
	r.resolveUndecided()
	r.releaseRemaining()
	stopMaintenance()
	background.Wait()

	// The background writer has stopped, so this writes whatever it has left in the buffer.
	err := r.flushWithRetries(uncanceled, drainEnd)

	// If the publisher has panicked, its worker recovered and began this shutdown. The outcomes are now written, so
	// continue the panic in the caller's goroutine.
	if p := r.panicValue(); p != nil {
		panic(p)
	}

	if cause := context.Cause(claimCtx); errors.As(cause, new(schema.VersionError)) {
		return errors.Join(cause, err)
	}
	return err
}

// finalWriteTimeout is the time allowed at shutdown, after DrainTimeout, for recording the last publish
// results in the table.
const finalWriteTimeout = 5 * time.Second

// forwarderRun is the state of one Run call: its leased rows and its goroutines, which work concurrently:
//
//   - [forwarderRun.claimLoop] claims rows and queues them.
//   - The workers publish the queued rows.
//   - [forwarderRun.writeOutcomes] records the results in the table.
//   - [forwarderRun.renewLeases] renews the leases.
//   - [forwarderRun.watchPauses] applies pauses and resumes, and the table of pauses deletes those that have ended.
type forwarderRun struct {
	*forwarderSession
	queue       chan queueEntry // rows for the workers; claim limits keep it from filling unless leases are lost
	workersIdle wakeSignal      // signaled when no worker is publishing

	workers sync.WaitGroup

	// startWorker starts one worker goroutine. It is a closure so that its callers need not carry the contexts of the
	// shutdown stages.
	startWorker func()
	sourcePolls bool // the source polls on behalf of this run; see [watchedQueue]

	// Guarded by the session's lock.
	runningWorkers               int
	queuedEntries, activeEntries int  // number of entries in the queue, and being published
	keysInLastClaim              int  // ignores claims without rows
	stopping                     bool // workers must start no further publish call
	firstPanic                   any  // the value of the publisher's first panic
}

// stopQueue closes the queue and releases the rows in it. Each worker exits after its current
// publish call.
func (r *forwarderRun) stopQueue() {
	r.mu.Lock()
	r.stopping = true
	r.mu.Unlock()

	close(r.queue)
	for entry := range r.queue {
		r.releaseQueued(entry.rows)
	}
}

// awaitWorkers waits during shutdown until the workers exit. If they are still running at the deadline, it cancels
// their publish calls and waits up to one more second.
func (r *forwarderRun) awaitWorkers(deadline time.Time, abortPublishing context.CancelFunc) {
	done := make(chan struct{})
	go func() {
		r.workers.Wait()
		close(done)
	}()

	// The first round waits for the calls to finish. The second gives canceled calls time to return, so that their
	// rows can be released. A publisher may ignore the cancellation, so Run does not wait longer.
	const waitAfterAbort = time.Second
	for _, wait := range []time.Duration{time.Until(deadline), waitAfterAbort} {
		timer := time.NewTimer(max(0, wait))
		select {
		case <-done:
			timer.Stop()
			return
		case <-timer.C:
			abortPublishing()
		}
	}

	r.f.logError(logPublisherStuck, context.DeadlineExceeded, nil)
}

// flushWithRetries writes the remaining publish results to the table during shutdown. It always makes one
// attempt, and retries a failed write until the deadline.
func (r *forwarderRun) flushWithRetries(ctx context.Context, deadline time.Time) error {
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

// panicValue returns the value of the publisher's first panic, or nil if it has not panicked. It locks r.mu.
func (r *forwarderRun) panicValue() any {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.firstPanic
}
