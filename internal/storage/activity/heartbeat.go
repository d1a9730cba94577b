package activity

import (
	"context"
	"crypto/rand"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A heartbeat is a row that a process renews every writeInterval (10 seconds), with the names of its running consumers.
// The console and the stats command read these rows to tell whether a consumer or the outbox has a live process.
// A migration reads them to wait until no process uses the tables.
//
// A process writes its row before it handles anything. That first write lists no work, so that the consumers and the
// forwarder of a process in a crash loop do not look alive.

const (
	// firstHeartbeatDelay is the time from the end of the startup to the first write that lists the process's work.
	firstHeartbeatDelay = 5 * time.Second
	// firstRetryDelay is the time from a failed first write to its retry.
	firstRetryDelay = time.Second
	// pruneEvery is the number of heartbeats from one deletion of obsolete rows to the next.
	pruneEvery = 30
	// purgeLagPeriod is how often a router measures the purge lag that it reports.
	purgeLagPeriod = 5 * time.Minute
)

// A Reporter writes the heartbeats of one router. They omit handlers without an inbox.
type Reporter struct {
	Work   *uow.UnitOfWork
	Logger watermill.LoggerAdapter
	Name   string
	// Started blocks until startup has ended, and reports whether it succeeded.
	Started func(context.Context) bool
	// Consumers returns the sorted names of the running consumers. It is not called concurrently.
	Consumers func() []string
	// PurgeLag measures how far the oldest deletable row is past its retention. The heartbeats carry its latest
	// result. It may be nil.
	PurgeLag func(context.Context) (time.Duration, error)
	// Forwards is true if the router runs an outbox forwarder.
	Forwards bool

	standalone bool // the heartbeats are those of a forwarder without a router
}

// Start writes the first heartbeat, and then renews it in the background until stop is called. ctx applies only to the
// first write. If that fails, it is retried in the background, because a process must be able to start while its
// database is read-only. Start does nothing on a test's private database, which no other process can read.
//
// stop waits only briefly for the database. It leaves a heartbeat that lists work to expire, so that a quick restart does
// not look like an outage, and deletes any other.
func (r Reporter) Start(ctx context.Context) (stop func()) {
	if backend.Of(r.Work).IsPrivate() {
		return func() {}
	}

	w := &heartbeatWriter{
		reporter:  r,
		table:     NewHeartbeatTable(r.Work),
		heartbeat: Heartbeat{ID: rand.Text(), Name: r.Name, Version: libraryVersion(), Report: Report{Standalone: r.standalone}},
	}
	w.heartbeat.Host, _ = os.Hostname() // the host is only displayed

	const prune = false
	err := w.tryWrite(uow.Detach(ctx), prune)
	mustRetry := err != nil

	background, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if mustRetry && timeutil.Sleep(background, firstRetryDelay) {
			w.write(background, prune)
		}
		w.run(background)
	})
	if r.PurgeLag != nil {
		running.Go(func() { r.measurePurgeLag(background, &w.purgeLag) })
	}

	return func() {
		cancel()
		succeedsWithin(stopGrace, func() error {
			running.Wait()
			return w.deleteIfUnused()
		})
	}
}

// heartbeatWriter holds what one [Reporter] remembers from one write to the next.
type heartbeatWriter struct {
	reporter  Reporter
	table     *HeartbeatTable
	purgeLag  atomic.Int64 // the latest measurement, as a time.Duration
	heartbeat Heartbeat
	listsWork bool // the heartbeat has the process's consumers and forwarder
	hasWarned bool
}

// run renews the heartbeat until ctx is canceled.
func (w *heartbeatWriter) run(ctx context.Context) {
	if !w.renewDuringStartup(ctx) {
		return
	}

	delay := firstHeartbeatDelay
	for n := 0; timeutil.Sleep(ctx, delay); n++ {
		w.describeWork()

		prune := n%pruneEvery == 0
		delay = w.write(ctx, prune)
	}
}

// renewDuringStartup keeps the first heartbeat live until the startup has ended, and reports whether that has succeeded.
// A handler can already run while another is still subscribing.
func (w *heartbeatWriter) renewDuringStartup(ctx context.Context) bool {
	started := make(chan bool, 1)
	go func() { started <- w.reporter.Started(ctx) }()

	const prune = false
	delay := writeInterval
	for {
		select {
		case succeeded := <-started:
			return succeeded
		case <-time.After(delay):
			delay = w.write(ctx, prune)
		}
	}
}

// describeWork updates the heartbeat for the next write. If the running consumers have changed, the heartbeat gets a
// new ID, and thereby a new row. The old row then shows when a stopped handler was last seen.
func (w *heartbeatWriter) describeWork() {
	consumers := w.reporter.Consumers()
	if w.listsWork && !slices.Equal(consumers, w.heartbeat.Consumers) {
		w.heartbeat.ID = rand.Text()
	}

	w.listsWork = true
	w.heartbeat.Consumers = consumers
	w.heartbeat.PurgeLag = time.Duration(w.purgeLag.Load())
	w.heartbeat.Report = Report{
		Forwards:   w.reporter.Forwards,
		Standalone: w.reporter.standalone,
		Timeouts:   consumersTimingOut(w.reporter.Work),
	}
}

// write stores the heartbeat. With prune, it also deletes obsolete heartbeats. It returns the delay before the next
// write, and logs the first failure.
func (w *heartbeatWriter) write(ctx context.Context, prune bool) (delay time.Duration) {
	began := time.Now()

	err := w.tryWrite(ctx, prune)
	if err == nil || ctx.Err() != nil {
		return writeInterval
	}

	if !w.hasWarned {
		w.hasWarned = true
		logHeartbeatFailed.Log(w.reporter.Logger, watermill.LogFields{"err": err.Error()})
	}

	// The next write starts one writeInterval after this one began. A write that timed out is thus retried
	// immediately, because busy handlers may free a connection only briefly.
	return max(0, writeInterval-time.Since(began))
}

// tryWrite is like write, but returns its error instead of logging it.
func (w *heartbeatWriter) tryWrite(ctx context.Context, prune bool) error {
	// The write can still be running after callOrAbandon has returned, so it gets a copy and an atomic flag.
	heartbeat := w.heartbeat
	var mayHoldLock atomic.Bool

	err := callOrAbandon(ctx, writeInterval, func(ctx context.Context) error {
		return w.table.write(ctx, heartbeat, prune, func() { mayHoldLock.Store(true) })
	})

	// A failed write may have locked the row, and if its connection is half-open, the server keeps that
	// lock. The next write would wait for it, so it inserts a new row instead.
	if err != nil && ctx.Err() == nil && mayHoldLock.Load() {
		w.heartbeat.ID = rand.Text()
	}

	return err
}

// deleteIfUnused deletes the heartbeat if it has never listed any work. It would tell an operator nothing, and only
// delay a migration.
func (w *heartbeatWriter) deleteIfUnused() error {
	if w.listsWork {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.Background(), stopGrace)
	defer cancel()

	_, err := w.table.db.ExecInNewTx(ctx, "delete_heartbeat", w.heartbeat.ID)
	return err
}

// measurePurgeLag periodically stores the purge lag in lag, until ctx is canceled. It runs in a separate
// goroutine, so that a slow query does not delay a heartbeat.
func (r Reporter) measurePurgeLag(ctx context.Context, lag *atomic.Int64) {
	for timeutil.Sleep(ctx, purgeLagPeriod) {
		// After an error, the last value remains.
		_ = callOrAbandon(ctx, writeInterval, func(ctx context.Context) error {
			measured, err := r.PurgeLag(ctx)
			if err != nil {
				return err
			}

			lag.Store(int64(measured))
			return nil
		})
	}
}

// callOrAbandon calls fn with a context that times out. Some drivers ignore that while the server does not respond.
// callOrAbandon then returns context.DeadlineExceeded after a further stopGrace, and leaves fn running.
func callOrAbandon(ctx context.Context, timeout time.Duration, fn func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	// err must not be read unless fn has finished, because an abandoned call can still write it.
	var err error
	finished := succeedsWithin(timeout+stopGrace, func() error {
		err = fn(ctx)
		return nil
	})
	if !finished {
		return context.DeadlineExceeded
	}

	return err
}

// libraryVersion returns the version of this module in the running program, or "" if it is unknown.
func libraryVersion() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}

	for _, module := range append(info.Deps, &info.Main) {
		if module.Path != introspect.ModulePath {
			continue
		}

		if module.Replace != nil {
			return module.Replace.Version
		}
		return module.Version
	}

	return ""
}
