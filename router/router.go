// Package router extends Watermill's router with idempotent consumers and a transactional outbox:
//
//	r, err := router.New(router.Config{
//		Inbox: inboxstore.New(work), Outbox: outboxstore.New(work), Publisher: publisher,
//	}, logger)
//	...
//	r.AddConsumerHandler("billing", "orders_placed", subscriber, charge)
//	err = r.Run(ctx)
//
// At startup the router checks the configuration and the database. It logs a plan for each handler,
// which lists the consumer, mode, ordering and failure strategy. The router also runs the outbox
// forwarder, purges old rows and shuts down gracefully.
//
// [Configure] sets options per subscriber, such as [Mode] and [Retry]. [Parallel] adds concurrency.
// [Router.AddBatchHandler] adds a handler that receives several messages at a time.
package router

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/recurring"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// ErrUsed is returned by [Router.Run] if the router is running, has already run or was closed. A
// router runs only once.
var ErrUsed = errors.New("router: the router is running, has already run or was closed; create a new router")

// Router embeds Watermill's router and adds the inbox, the outbox and retries to every handler.
// This includes handlers that are added to the embedded router, such as those of cqrs processors.
type Router struct {
	*message.Router

	cfg        Config
	logger     watermill.LoggerAdapter
	forwarders []*outboxstore.Forwarder // one for each route; empty when another process forwards
	schedules  []*recurring.Schedule
	metrics    *telemetry.Inbox
	store      storeFeatures

	health healthState

	used      atomic.Bool
	asked     <-chan struct{} // closed when the context of Run is canceled
	closing   chan struct{}   // closed when handlers get no new messages
	ending    chan struct{}   // closed when Watermill's router is closing or has returned
	endOnce   sync.Once
	releasing chan struct{} // closed when the subscribers are about to be closed
	done      chan struct{} // closed when Run has returned
	pumps     sync.WaitGroup
	drains    sync.WaitGroup

	subscribing sync.WaitGroup // Subscribe calls in progress
	// subscribed counts the handlers that have subscribed. assembled counts the handlers to which
	// Watermill has applied the middlewares.
	subscribed, assembled atomic.Int64
	startupHandlers       int64 // the number of handlers that were added before Run
	// starting is the publisher of the handler that Watermill is starting. Watermill starts one
	// handler at a time, and decorates its publisher just before it subscribes.
	starting atomic.Pointer[message.Publisher]

	mu              sync.Mutex
	registered      []handlerSpec
	handlers        map[*handler]bool    // those with an open subscription
	unnamed         []*handler           // see recordNames
	subscribers     []message.Subscriber // closed at shutdown
	closePublishers []func() error
	rescues         []<-chan struct{} // each is closed when a subscriber has finished its rescue
	failures        []error           // startup errors, returned by Run or RunHandlers
}

// New returns a router. It opens no connections and starts no goroutines. If the configuration is
// invalid, the error lists every problem. A nil logger disables logging.
func New(cfg Config, logger watermill.LoggerAdapter) (*Router, error) {
	if logger == nil {
		logger = watermill.NopLogger{}
	}
	cfg.setDefaults(logger)
	logger = cfg.applyName(logger)
	store := inspectStore(cfg)
	if err := cfg.validate(store); err != nil {
		return nil, err
	}
	// Watermill's timeout is longer, so that Config.CloseTimeout expires first.
	inner, err := message.NewRouter(message.RouterConfig{CloseTimeout: cfg.CloseTimeout + 5*time.Second}, logger)
	if err != nil {
		return nil, err
	}
	r := &Router{
		Router: inner, cfg: cfg, logger: logger, metrics: telemetry.NewInbox(cfg.MeterProvider), store: store,
		closing: make(chan struct{}), ending: make(chan struct{}), releasing: make(chan struct{}), done: make(chan struct{}), handlers: map[*handler]bool{},
	}
	r.schedules = cfg.newSchedules(logger)
	if r.forwarders, err = cfg.newForwarders(); err != nil {
		return nil, err
	}
	for _, warning := range transport.PublisherWarnings(cfg.DeadLetter.Publisher) {
		warning.Log(logger, watermill.LogFields{"publisher": "dead-letter topic"})
	}
	if cfg.forwardsForOthers() {
		logSharedOutbox.Log(logger, nil)
	}
	r.attach()
	return r, nil
}

// Run checks the handlers' settings and the database, and then handles messages until ctx is
// canceled, [Router.Close] is called or every subscription has ended.
//
// Run then shuts down gracefully, in this order: it waits for running handlers, drains the
// forwarders, stops the background workers and closes the subscribers.
//
// Run can be called only once. Later calls return [ErrUsed].
func (r *Router) Run(ctx context.Context) error {
	if !r.used.CompareAndSwap(false, true) {
		return ErrUsed
	}
	defer close(r.done)
	if err := r.check(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.asked = ctx.Done()
	background := r.startWorkers(ctx)
	background.start(context.WithoutCancel(ctx), "pauses", r.watchPauses)

	returned := make(chan struct{})
	var closer sync.WaitGroup
	closer.Go(func() { r.closeWhenAsked(ctx, returned) })
	r.AddPlugin(r.countHandlers, wrapEmbedded)
	err := r.Router.Run(ctx)
	close(returned)
	closer.Wait()

	r.beginClosing()
	r.endOnce.Do(func() { close(r.ending) })
	r.pumps.Wait()
	err = errors.Join(err, background.stop(), r.release())
	r.mu.Lock() // RunHandlers can run concurrently
	err = errors.Join(err, errors.Join(r.failures...))
	r.mu.Unlock()
	background.panicOn()
	return err
}

// Close starts a graceful shutdown and waits until [Router.Run] has returned. It is safe to call
// more than once. If Close is called before Run, Run returns [ErrUsed].
//
// Close waits for running handlers, so a handler must call it in a separate goroutine.
func (r *Router) Close() error {
	r.beginClosing()
	if !r.used.CompareAndSwap(false, true) {
		<-r.done
	} else {
		close(r.done)
	}
	return nil
}

// closeWhenAsked closes Watermill's router when Close is called or ctx is canceled. Without that, a
// Watermill router that has no handlers would not stop.
//
// It first waits until that router is running, because Watermill's Close blocks on handlers that
// have not started.
func (r *Router) closeWhenAsked(ctx context.Context, returned <-chan struct{}) {
	select {
	case <-r.Running():
	case <-returned:
		return
	}
	select {
	case <-ctx.Done():
	case <-r.closing:
	case <-returned:
		return
	}
	// Signal the shutdown, so that deliveries stop waiting for an unavailable database. If ctx was
	// canceled instead of Close being called, nothing else has signaled it yet.
	r.beginClosing()
	if err := r.Router.Close(); err != nil {
		logCloseTimedOut.Log(r.logger, err, watermill.LogFields{"close_timeout": r.cfg.CloseTimeout.String()})
	}
}

func (r *Router) beginClosing() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !isClosed(r.closing) {
		close(r.closing)
	}
}

func (r *Router) isClosing() bool { return isClosed(r.closing) || isClosed(r.asked) }

func (r *Router) fail(err error) {
	r.mu.Lock()
	r.failures = append(r.failures, err)
	r.mu.Unlock()
	if !r.IsRunning() {
		r.beginClosing()
	}
}

// release closes the subscribers and the handlers' publishers, and waits until the subscriptions
// have ended. It waits at most one second longer than the close timeout, even if application code
// blocks.
func (r *Router) release() error {
	r.mu.Lock()
	subscribers, closePublishers := r.subscribers, r.closePublishers
	r.subscribers, r.closePublishers = nil, nil
	r.mu.Unlock()
	close(r.releasing)
	deadline := time.Now().Add(r.cfg.CloseTimeout + time.Second)
	var subscriberErr, publisherErr error
	subscriptions := begin(func() {
		// Wait briefly for Subscribe calls in progress, because many subscribers, including
		// Watermill's, cannot be closed during Subscribe. The contexts of those calls are already
		// canceled, so they should return soon.
		await(begin(r.subscribing.Wait), min(r.cfg.CloseTimeout/8, 2*time.Second))
		subscriberErr = closeInTurn(subscribers, r.cfg.CloseTimeout/4)
		r.drains.Wait()
	})
	await(subscriptions, r.cfg.CloseTimeout/2) // a publisher can be the same object as a subscriber
	publishers := begin(func() {
		for _, closePublisher := range closePublishers {
			publisherErr = errors.Join(publisherErr, closePublisher())
		}
	})
	result := func(done <-chan struct{}, err *error, problem string) error {
		if await(done, time.Until(deadline)) {
			return *err
		}
		return errors.New("router: " + problem)
	}
	return errors.Join(
		result(subscriptions, &subscriberErr, "a subscriber did not end its subscription within CloseTimeout; check that its Close returns and closes its message channels"),
		result(publishers, &publisherErr, "the publisher of a handler did not close within CloseTimeout; check that its Close returns"),
	)
}

// closeInTurn closes subscribers sequentially, because handlers can share a subscriber whose Close
// is not safe for concurrent use. After the timeout it closes the rest concurrently.
func closeInTurn(subscribers []message.Subscriber, timeout time.Duration) error {
	errs, deadline := make([]error, len(subscribers)), time.Now().Add(timeout)
	var closing sync.WaitGroup
	for i, s := range subscribers {
		closing.Add(1)
		await(begin(func() { defer closing.Done(); errs[i] = s.Close() }), time.Until(deadline))
	}
	closing.Wait()
	return errors.Join(errs...)
}

// begin runs f in a goroutine, and returns a channel that is closed when f returns.
func begin(f func()) <-chan struct{} {
	done := make(chan struct{})
	go func() { defer close(done); f() }()
	return done
}

// await reports whether done is closed within the timeout.
func await(done <-chan struct{}, timeout time.Duration) bool {
	timeutil.Sleep(context.Background(), timeout, done)
	return isClosed(done)
}
