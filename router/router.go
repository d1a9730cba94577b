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

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/recurring"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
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

	policy        *logline.Policy      // see Config.Strict
	startupEnd    sync.Once            // see finishStartup
	formerBacklog []inboxstore.Backlog // see warnOfFormerBacklog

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
// invalid, the error lists every problem. If logger is nil,
// only warnings about an unsafe setup are logged, with [log/slog].
func New(cfg Config, logger watermill.LoggerAdapter) (*Router, error) {
	if logger == nil {
		logger = logline.Unset{}
	}
	cfg.setDefaults(logger)
	policy := cfg.policy()
	logger = cfg.applyName(cfg.applyPolicy(policy, logger))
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
		Router: inner, cfg: cfg, logger: logger, policy: policy, metrics: telemetry.NewInbox(cfg.MeterProvider), store: store,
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
		if _, rejected := r.policy.EndStartup(); len(rejected) > 0 {
			return errors.Join(err, strictError(rejected))
		}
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

func (r *Router) fail(err error) {
	r.mu.Lock()
	r.failures = append(r.failures, err)
	r.mu.Unlock()
	if !r.IsRunning() {
		r.beginClosing()
	}
}
