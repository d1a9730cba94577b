package router

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// workers are the background workers of a running router.
type workers struct {
	router *Router
	stops  []func() // called sequentially, in the order in which the workers started

	mu        sync.Mutex
	errs      []error // the errors of failed workers
	lastPanic any     // the last panic of a worker, with its stack
}

// startWorkers starts the background workers that the configuration requires, and the metrics of the stores. The
// workers ignore the cancellation of ctx, and run until stop is called.
//
// They are stopped in the order in which they start here. The schedules go first, because they add messages to the
// outbox. The forwarders go second, so the other workers keep running while the last messages are published.
func (r *Router) startWorkers(ctx context.Context) *workers {
	w := &workers{router: r}
	ctx = context.WithoutCancel(ctx)

	var forwarders []func(context.Context) error
	for _, f := range r.forwarders {
		forwarders = append(forwarders, r.afterStartup(forwarderLoop(ctx, f)))
	}

	var purges []func(context.Context) error
	for _, loop := range r.purgeLoops() {
		purges = append(purges, r.afterStartup(loop))
	}

	w.start(ctx, "recurring", r.scheduleLoops(ctx)...)
	w.start(ctx, "forwarder", forwarders...)
	w.start(ctx, "retention", purges...)
	w.start(ctx, "registration", r.afterStartup(r.renewRegistrations))
	w.start(ctx, "backlog", r.afterStartup(r.watchBacklog))
	w.start(ctx, "pool", r.watchPool)

	w.stops = append(w.stops, activity.StartRecording(r.cfg.UnitOfWork, r.logger))
	if r.cfg.Outbox != nil {
		w.stops = append(w.stops, r.cfg.Outbox.Observe(r.cfg.MeterProvider))
	}
	if r.cfg.Inbox != nil {
		w.stops = append(w.stops, r.cfg.Inbox.Observe(r.cfg.MeterProvider, r.consumerNames))
	}

	return w
}

// afterStartup returns a worker that calls run once all handlers have subscribed. A forwarder must wait for that,
// because an in-process broker drops the messages of a topic without a subscriber.
//
// After a failed or stopped startup, the worker returns without calling run.
func (r *Router) afterStartup(run func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		r.awaitStartup(ctx)
		if ctx.Err() != nil || r.isClosing() {
			return nil
		}
		return run(ctx)
	}
}

// awaitStartup blocks until startup has finished, the router closes or ctx is canceled.
func (r *Router) awaitStartup(ctx context.Context) { awaitAll(ctx, r.closing, r.Running()) }

// start runs each function in a goroutine until [workers.stop] is called. The functions of one call are canceled
// together. name identifies them in errors.
func (w *workers) start(ctx context.Context, name string, runs ...func(context.Context) error) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for _, run := range runs {
		running.Go(func() { w.supervise(ctx, name, run) })
	}

	w.stops = append(w.stops, func() {
		cancel()
		running.Wait()
	})
}

// supervise runs a background worker, such as the outbox forwarder. If the worker fails or panics,
// supervise records the cause and shuts down the router, which would otherwise still look healthy.
func (w *workers) supervise(ctx context.Context, name string, run func(context.Context) error) {
	defer func() {
		if p := recover(); p != nil {
			w.router.health.recordWorkerFailure(ctx, name, p)

			w.mu.Lock()
			w.lastPanic = fmt.Sprintf("%v\n\nstack of the router's %s worker:\n%s", p, name, debug.Stack())
			w.mu.Unlock()

			w.router.beginClosing()
		}
	}()

	if err := run(ctx); err != nil && !errors.Is(err, context.Canceled) {
		w.router.health.recordWorkerFailure(ctx, name, err)

		w.mu.Lock()
		w.errs = append(w.errs, fmt.Errorf("router: %s: %w", name, err))
		w.mu.Unlock()

		w.router.beginClosing()
	}
}

// stop stops the workers and waits for them. It returns the errors of those that have failed.
func (w *workers) stop() error {
	for _, stop := range w.stops {
		stop()
	}

	// All workers have returned, so w.errs needs no lock.
	return errors.Join(w.errs...)
}

// rethrowPanic rethrows a worker's panic, such as one from the publisher, in the goroutine of Run. It must be called
// after stop, because it reads w.lastPanic without the lock.
func (w *workers) rethrowPanic() {
	if w.lastPanic != nil {
		panic(w.lastPanic)
	}
}

// poolPeriod is the interval at which watchPool checks the pool.
const poolPeriod = 5 * time.Second

// watchPool warns once if the connection pool keeps closing and reopening connections.
func (r *Router) watchPool(ctx context.Context) error {
	for timeutil.Sleep(ctx, poolPeriod) {
		if w, found := backend.Of(r.cfg.UnitOfWork).IdleWarning(); found {
			logPoolChurn.Log(r.logger, watermill.LogFields{"cause": w.Cause, "remedy": w.Remedy})
			break
		}
	}
	return nil
}

// purgeLoops returns the workers that delete rows past their retention. The inbox and the outbox have
// separate workers, so that a long purge of one does not delay the other.
func (r *Router) purgeLoops() (loops []func(context.Context) error) {
	retention := r.cfg.Retention
	ages := retention.purgeAges()
	purged := telemetry.NewPurged(r.cfg.MeterProvider)

	// Each store gets a copy of these settings. The copies share one [purge.Pacer].
	shared := purge.Loop{
		Every:    retention.Every,
		Chunk:    retention.Chunk,
		Pace:     purge.NewPacer(r.cfg.UnitOfWork),
		Provider: r.cfg.MeterProvider,
		OnError: func(err error) {
			logPurgeFailed.Log(r.logger, err, watermill.LogFields{"every": retention.Every.String()})
		},
	}

	if r.cfg.Inbox != nil {
		loop := shared
		loop.Gauge = telemetry.InboxPurgeLag
		loop.Purged = purged.Inbox
		loop.Lag = r.inboxPurgeLag
		loop.Purge = r.newInboxPurge()

		// Handlers can subscribe after the loop has started, so the loop gets the function instead of its result.
		loop.Enabled = r.purgesInbox
		loops = append(loops, loop.Run)
	}

	if store := r.cfg.Outbox; store != nil {
		policy := outboxstore.PurgePolicy{Forwarded: retention.Forwarded, Dead: retention.Dead, Chunk: retention.Chunk}

		loop := shared
		loop.Gauge = telemetry.OutboxPurgeLag
		loop.Purged = purged.Outbox
		loop.Lag = storeapi.OutboxOf(store).PurgeLag.WithRetention(ages)
		loop.Purge = func(ctx context.Context) (int64, error) {
			return store.Purge(ctx, policy)
		}
		loops = append(loops, loop.Run)
	}

	return loops
}

func (r Retention) purgeAges() purge.Retention {
	return purge.Retention{
		Processed: r.Processed,
		Stored:    r.Stored,
		Forwarded: r.Forwarded,
		Dead:      r.Dead,
		Failures:  r.failureCounts(),
	}
}

// purgesInbox reports whether the router uses its inbox store, and therefore purges it. A subscriber can
// enable the inbox even if the router's setting is off.
func (r *Router) purgesInbox() bool {
	return r.cfg.EnableInbox != Off || len(r.consumerNames()) > 0
}

// newReporter returns the writer of the router's heartbeats.
func (r *Router) newReporter() activity.Reporter {
	var consumers []string
	return activity.Reporter{
		Work:     r.cfg.UnitOfWork,
		Logger:   r.logger,
		Name:     strings.Trim(r.cfg.Service+"/"+r.cfg.Name, "/"),
		PurgeLag: r.excessPurgeLag,
		Forwards: len(r.forwarders) > 0,
		Started: func(ctx context.Context) bool {
			r.awaitStartup(ctx)
			return ctx.Err() == nil && !r.isClosing()
		},
		Consumers: func() []string {
			// At shutdown, a subscription can end while its handler still runs. Keep reporting the last list from
			// before the shutdown, so that the console still shows those consumers.
			names := r.consumerNames()
			if !r.isClosing() {
				consumers = names
			}
			return consumers
		},
	}
}

// excessPurgeLag returns the largest lag of the stores that the router purges. It subtracts
// Retention.Every, because a healthy purge lags by up to one interval.
func (r *Router) excessPurgeLag(ctx context.Context) (time.Duration, error) {
	ages := r.cfg.Retention.purgeAges()

	var inboxLag, outboxLag time.Duration
	var inboxErr, outboxErr error
	if r.cfg.Inbox != nil && r.purgesInbox() {
		inboxLag, inboxErr = r.inboxPurgeLag(ctx)
	}
	if r.cfg.Outbox != nil {
		outboxLag, outboxErr = storeapi.OutboxOf(r.cfg.Outbox).PurgeLag.WithRetention(ages)(ctx)
	}

	excess := max(inboxLag, outboxLag) - r.cfg.Retention.Every
	return max(0, excess), errors.Join(inboxErr, outboxErr)
}

// forwarderLoop returns a worker that runs f. In a test, package routertest puts a driver into ctx, and then decides
// when f.RunOnce is called instead.
func forwarderLoop(ctx context.Context, f *outboxstore.Forwarder) func(context.Context) error {
	if driver := testhook.In[testhook.Driver](ctx); driver != nil {
		return driver.Adopt(ctx, testhook.OutboxQueue, f.RunOnce)
	}
	return backend.Of(f).RunInRouter
}
