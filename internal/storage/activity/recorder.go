package activity

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file writes the counts that [Count] collects in memory. The first count after a write starts a timer, and
// the timer writes all counts in one statement. Messages therefore never wait for the database, and an idle process
// runs no statement.

const (
	// writeInterval is the time from a count until it is written, and the timeout of that write. It is also the
	// interval of the heartbeats.
	writeInterval = 10 * time.Second
	// stopGrace is how long shutdown waits for a canceled write. Some drivers ignore cancellation
	// while the server does not respond.
	stopGrace = 250 * time.Millisecond
)

// StopTimeout limits the write at shutdown. Tests raise it before they start, so that a slow machine
// does not lose counts.
var StopTimeout = time.Second

var (
	recorders   sync.Map   // *uow.UnitOfWork to *recorder, from StartRecording until the last stop
	lifecycleMu sync.Mutex // guards changes of recorders, and the last group of fields in recorder
)

// A recorder writes the counts of one unit of work. It has no goroutine between writes.
type recorder struct {
	work            *uow.UnitOfWork
	table           *CountsTable
	tallies         tallies         // the counts since the last flush, by consumer name
	timeouts        timeouts        // the timeouts that [RecordTimeout] records; the heartbeats report them
	isScheduled     atomic.Bool     // a write is scheduled and has not started
	scheduledWrites sync.WaitGroup  // counts the calls of runScheduledWrite that are scheduled or running
	ctx             context.Context // canceled by the last stop
	cancel          context.CancelFunc

	writeSemaphore chan struct{}             // guards unsaved
	unsaved        map[string]countsSnapshot // counts whose write has not succeeded

	// Guarded by lifecycleMu.
	users        int         // the calls of StartRecording that have not been stopped
	timer        *time.Timer // runs the latest scheduled write
	logger       watermill.LoggerAdapter
	warned       bool      // a failed write has been logged
	stopFailedAt time.Time // when a write in stop last failed or timed out
}

// countsSnapshot holds the counts of one name, and when the latest of them were taken from its tally.
type countsSnapshot struct {
	counts Counts
	at     time.Time
}

// StartRecording makes [Count] and [RecordTimeout] take effect for the given unit of work, until stop is called. Calls
// for the same unit of work share one recorder. logger may be nil. The first logger that is not nil receives the
// warning about a failed write.
//
// stop writes the remaining counts. It returns within about a second, even if the database hangs.
func StartRecording(work *uow.UnitOfWork, logger watermill.LoggerAdapter) (stop func()) {
	if work.Validate() != nil {
		return func() {}
	}

	lifecycleMu.Lock()
	defer lifecycleMu.Unlock()

	found, _ := recorders.Load(work)
	r, _ := found.(*recorder)
	if r == nil {
		r = &recorder{
			work:           work,
			table:          NewCountsTable(work),
			writeSemaphore: make(chan struct{}, 1),
			unsaved:        map[string]countsSnapshot{},
		}
		r.ctx, r.cancel = context.WithCancel(context.Background())
		recorders.Store(work, r)
	}

	r.users++
	if r.logger == nil {
		r.logger = logger
	}

	return sync.OnceFunc(r.stop)
}

// StartAndChainStop calls [StartRecording], and replaces *stop with a function that calls the original and then ends
// the recording. The stores' Observe methods defer it with the address of their result, so that one stop function ends
// both their gauges and the recording.
func StartAndChainStop(work *uow.UnitOfWork, stop *func()) {
	stopOther := *stop
	var noLogger watermill.LoggerAdapter
	stopRecording := StartRecording(work, noLogger)

	*stop = func() {
		stopOther()
		stopRecording()
	}
}

// scheduleWrite arranges the next write, unless one is already scheduled.
func (r *recorder) scheduleWrite() {
	// Every count calls scheduleWrite, so the usual case only reads the flag.
	if r.isScheduled.Load() {
		return
	}

	alreadyScheduled := r.isScheduled.Swap(true)
	if alreadyScheduled {
		return
	}

	lifecycleMu.Lock()
	defer lifecycleMu.Unlock()

	// After the last stop, no timer may start, because nothing would stop it or wait for its write.
	if r.users > 0 {
		r.scheduledWrites.Add(1)
		r.timer = time.AfterFunc(writeInterval, r.runScheduledWrite)
	}
}

// runScheduledWrite flushes the counts. After an error it schedules another write, and logs the first such error.
func (r *recorder) runScheduledWrite() {
	defer r.scheduledWrites.Done()

	// The flag is cleared first, so that a count that this write misses schedules the next one.
	r.isScheduled.Store(false)

	err := r.flush(writeInterval)
	if err == nil {
		return
	}
	if r.ctx.Err() != nil { // the last stop has canceled the write
		return
	}

	r.scheduleWrite()

	lifecycleMu.Lock()
	logger := r.logger
	warn := logger != nil && !r.warned
	if warn {
		r.warned = true
	}
	lifecycleMu.Unlock()

	if warn {
		logNotRecorded.Log(logger, watermill.LogFields{"err": err.Error()})
	}
}

// flush moves the counts from the tallies to r.unsaved, and writes them if there are any. After an error, they stay
// there for the next flush.
func (r *recorder) flush(timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(r.ctx, timeout)
	defer cancel()

	// A scheduled write and a stop can flush concurrently. Unlike a mutex, the semaphore lets this call give up if the
	// other write hangs.
	select {
	case r.writeSemaphore <- struct{}{}:
		defer func() { <-r.writeSemaphore }()
	case <-ctx.Done():
		return ctx.Err()
	}

	for name, t := range r.tallies.all() {
		counts := t.takeAndReset()
		if counts == (Counts{}) {
			continue
		}

		r.unsaved[name] = countsSnapshot{counts: counts.Plus(r.unsaved[name].counts), at: time.Now()}
	}

	if len(r.unsaved) == 0 {
		return nil
	}

	if err := r.table.add(ctx, r.unsaved); err != nil {
		return err
	}

	clear(r.unsaved)
	return nil
}

// stop ends one call of [StartRecording], and writes the remaining counts. The last call also unregisters the recorder,
// so that Count ignores its unit of work, and cancels any scheduled or running write.
func (r *recorder) stop() {
	lifecycleMu.Lock()
	r.users--

	isLastUser := r.users == 0
	if isLastUser {
		recorders.Delete(r.work)

		// A write whose timer is stopped never runs, so it cannot call Done itself.
		if r.timer != nil && r.timer.Stop() {
			r.scheduledWrites.Done()
		}
	}

	// A router stops several users of the recorder in turn. If the database hangs, each write would delay the
	// shutdown by StopTimeout, so the write is skipped if another stop has recently failed.
	shouldWrite := time.Since(r.stopFailedAt) > writeInterval
	lifecycleMu.Unlock()

	if shouldWrite {
		flushed := succeedsWithin(StopTimeout+stopGrace, func() error { return r.flush(StopTimeout) })
		if !flushed {
			lifecycleMu.Lock()
			r.stopFailedAt = time.Now()
			lifecycleMu.Unlock()
		}
	}

	if isLastUser {
		// Cancel only now, because the flush above uses r.ctx too. Then wait briefly for a scheduled write that is
		// still running.
		r.cancel()
		succeedsWithin(stopGrace, func() error {
			r.scheduledWrites.Wait()
			return nil
		})
	}
}

// succeedsWithin reports whether fn returns nil before the timeout. After the timeout, fn keeps running.
func succeedsWithin(timeout time.Duration, fn func() error) bool {
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		err = fn()
	}()

	timedOut := timeutil.Sleep(context.Background(), timeout, done)
	if timedOut {
		return false
	}

	return err == nil
}
