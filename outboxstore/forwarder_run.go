package outboxstore

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// Run publishes until ctx ends. It survives failures of the database and of the broker: it pauses
// and goes on by itself. When ctx ends it claims nothing more, lets what is being published come to
// its end, at most DrainTimeout, writes everything back and gives the rest back, at most 5 s later; then it returns
// nil, or what could not be written. Nothing that it started goes on, except a publisher that does
// not return.
//
// When the publisher panics, Run drains in the same way and panics on in the caller's goroutine;
// the row itself stays leased until its lease expires. Run may be called again after it has
// returned; while it runs, another call returns [ErrRunning].
func (f *Forwarder) Run(ctx context.Context) error {
	if err := f.validate(); err != nil {
		return err
	}
	if !f.running.CompareAndSwap(false, true) {
		return ErrRunning
	}
	defer f.running.Store(false)
	r := &run{session: newSession(ctx, f), queue: make(chan []*item, 2*f.cfg.Batch), quiet: newWake()}

	fetching, stop := context.WithCancel(ctx)
	defer stop()
	publishing, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	last, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	defer giveUp()
	writing := context.WithValue(context.WithoutCancel(ctx), lastKey{}, last)
	keeping, endKeeping := context.WithCancel(writing)
	defer endKeeping()

	r.startWorker = func() { r.workers.Go(func() { r.worker(publishing, stop) }) }
	var keepers sync.WaitGroup
	keepers.Go(func() { r.write(keeping) })
	keepers.Go(func() { r.keep(keeping) })

	r.fetch(fetching)
	end := time.Now().Add(f.cfg.DrainTimeout)
	defer time.AfterFunc(f.cfg.DrainTimeout+lastWrites, giveUp).Stop()
	r.stopQueue()
	r.waitFor(end, abort)
	r.judge()
	r.giveBackAll()
	endKeeping()
	keepers.Wait()
	err := r.lastFlush(writing, end)
	if p := r.panicValue(); p != nil {
		panic(p)
	}
	return err
}

// lastWrites is how long after the drain the outcomes may take to be written.
const lastWrites = 5 * time.Second

// run is a session with workers. Four things go on at a time: fetch claims rows and queues them, the workers publish them, write
// puts the outcomes into the table, and keep renews the leases.
type run struct {
	*session
	queue chan []*item // see [run.entries]; it fills only with what was lost meanwhile: see [run.next]
	quiet wake         // nothing is being published

	workers     sync.WaitGroup
	started     int // workers
	startWorker func()

	// Guarded by the session's lock.
	queued, active int // entries that wait, and that a worker has
	keys           int // ordering keys in the last claim
	stopping       bool
	panicking      any
	pauseEnd       time.Time
}

// worker publishes what comes until the queue is closed. A panic ends Run.
func (r *run) worker(publishing context.Context, stop context.CancelFunc) {
	returned := false
	defer func() {
		if returned {
			return
		}
		p := recover()
		if p == nil {
			p = errors.New("outboxstore: the publisher called runtime.Goexit")
		}
		r.f.logError("forwarder stops because its publisher panicked", fmt.Errorf("%v\n%s", p, debug.Stack()), nil)
		r.mu.Lock()
		if r.panicking == nil {
			r.panicking = p
		}
		r.stopping = true
		r.mu.Unlock()
		stop()
	}()
	for rows := range r.queue {
		if len(rows) > 1 && rows[0].claimed.Envelope.OrderingKey == "" && r.joins(rows[0]) {
			r.group(publishing, rows)
		} else {
			r.lane(publishing, rows)
		}
	}
	returned = true
}

// lane publishes rows of one key in order, or a single row.
func (r *run) lane(publishing context.Context, lane []*item) {
	r.begin()
	defer r.end()
	for len(lane) > 0 {
		if r.mustStop() {
			r.giveBack(lane)
			return
		}
		if !r.one(publishing, lane) {
			return
		}
		lane = lane[1:]
	}
}

// begin counts an entry as being published, end as done.
func (r *run) begin() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queued--
	r.active++
}

func (r *run) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.active--; r.active == 0 {
		r.quiet.signal()
		if r.queued == 0 {
			r.conclude()
		}
	}
}

func (r *run) mustStop() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.stopping || r.verdict.down
}

// enqueue hands rows to the workers, of which there are as many as were needed at a time: hundreds may be
// allowed, and the garbage collector looks at each.
func (r *run) enqueue(ctx context.Context, items []*item) {
	entries := r.entries(items)
	r.mu.Lock()
	r.queued += len(entries)
	needed := min(r.queued+r.active, r.f.cfg.Workers)
	r.mu.Unlock()
	for ; r.started < needed; r.started++ {
		r.startWorker()
	}
	for _, rows := range entries {
		select {
		case r.queue <- rows:
		case <-ctx.Done(): // it is full of rows whose leases were lost while every worker hung
			r.giveBack(rows)
		}
	}
}

// stopQueue gives back what waits and ends the workers once they are done.
func (r *run) stopQueue() {
	r.mu.Lock()
	r.stopping = true
	r.mu.Unlock()
	close(r.queue)
	for rows := range r.queue {
		r.giveBack(rows)
	}
}

// waitFor waits for the workers until the end of the drain. Then it ends their publications, and
// waits a moment more for those that take notice.
func (r *run) waitFor(end time.Time, abort context.CancelFunc) {
	done := make(chan struct{})
	go func() { r.workers.Wait(); close(done) }()
	const moment = time.Second
	for _, wait := range []time.Duration{time.Until(end), moment} {
		timer := time.NewTimer(max(0, wait))
		select {
		case <-done:
			timer.Stop()
			return
		case <-timer.C:
			abort()
		}
	}
	r.f.logError("publisher does not return; the rows it has come again when their leases expire", nil, nil)
}

// lastFlush writes what is left, again and again until the end of the drain, and at least once.
func (r *run) lastFlush(ctx context.Context, end time.Time) error {
	for {
		err := r.flush(ctx)
		if err == nil || time.Now().After(end) {
			return err
		}
		timeutil.Sleep(ctx, 200*time.Millisecond)
	}
}

func (r *run) panicValue() any {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.panicking
}
