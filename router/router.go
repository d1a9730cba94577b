package router

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/internal/recurring"
)

// ErrUsed is returned by [Router.Run] if the router is running, has already run or was closed. A
// router runs only once.
var ErrUsed = errors.New("router: the router is running, has already run or was closed; create a new router")

// Router embeds Watermill's router and adds the inbox, the outbox and retries to every handler.
// This includes handlers that are added to the embedded router, such as those of cqrs processors.
type Router struct {
	*message.Router
	routerHandle

	cfg        Config
	logger     watermill.LoggerAdapter
	forwarders []*outboxstore.Forwarder // one for each route; empty when another process forwards
	schedules  []*recurring.Schedule
	metrics    *telemetry.Inbox
	store      storeFeatures
	registry   *consumerRegistry

	// explicitPoll is Config.Accepted.Poll without its default, which an inbox subscriber does not inherit. The inbox is
	// that subscriber's only source, so its own default is shorter.
	explicitPoll time.Duration

	cqrsHandlers *cqrsHandlers

	health  healthState
	outages pipeline.Outages

	warningPolicy      *logline.Policy // collects the rejected warnings of the startup
	checkedHandlers    sync.Map        // the names of the handlers whose warnings the startup has logged
	isFinishingStartup atomic.Bool     // finishStartup has been called
	startupFinished    chan struct{}   // closed when that call returns

	runOrCloseCalled atomic.Bool   // Run or Close has been called
	startupSucceeded bool          // read it only after a call of finishStartup
	running          chan struct{} // see Running

	// The signals of the shutdown, in their usual order.
	runCanceled         <-chan struct{} // closed when the context of Run is canceled
	closing             chan struct{}   // closed when handlers get no new messages
	embeddedClosing     chan struct{}   // closed when Watermill's router is closing or has returned
	embeddedClosingOnce sync.Once       // closes embeddedClosing
	closingSubscribers  chan struct{}   // closed when the subscribers are about to be closed
	done                chan struct{}   // closed when Run has returned

	pumps       sync.WaitGroup // subscriptions that can still pass messages to their handlers
	goroutines  sync.WaitGroup // all goroutines of subscriptions; some end only when their subscriber is closed
	subscribing sync.WaitGroup // Subscribe calls in progress

	// The startup ends when subscribedHandlers reaches startupHandlers. addInnerStagesLate waits until
	// assembledHandlers reaches subscribedHandlers, because no handler is then reading Watermill's list of middlewares.
	subscribedHandlers atomic.Int64 // the number of handlers that have subscribed
	assembledHandlers  atomic.Int64 // the number of handlers to which Watermill has applied the middlewares
	startupHandlers    int64        // the number of handlers that were added before Run

	// startingPublisher is the publisher of the handler that Watermill is starting. Watermill starts one
	// handler at a time, and decorates its publisher just before it subscribes.
	startingPublisher atomic.Pointer[message.Publisher]

	brokerIsSubscribing atomic.Bool // that handler does not read a GoChannel; see awaitChecks

	// At shutdown, a handler that has not started is skipped: it starts without a subscription, and
	// stops immediately. See closeEmbedded.
	addHandlerMu   sync.Mutex  // held while a handler is added, and while unstarted handlers are skipped
	skipUnstarted  atomic.Bool // handlers that start now are skipped
	handlerSkipped atomic.Bool // a handler was skipped, and RunHandlers has not reported it yet

	mu              sync.Mutex           // guards the fields below
	registeredSpecs []handlerSpec        // the handlers that were added through this type before Run
	handlers        map[*handler]bool    // those with an open subscription
	latePlans       []plan               // predicted, for the handlers that were added since then and wait for RunHandlers
	subscribers     []message.Subscriber // closed at shutdown

	closePublishers []func() error // called at shutdown

	startupHandlerNames []string // of all handlers that were added before Run, also to the embedded router

	// Each channel is closed when a subscriber has finished its rescue, which moves the messages that are near the
	// broker's delivery limit into the inbox. The handlers wait for that; see awaitSubscriptionsAndRescues.
	rescues []<-chan struct{}

	// These subscriptions would lose a message if their subscriber were closed before they end; see
	// awaitDiscarding.
	discardingSubscriptions []discardingSubscription

	// failures has the errors of the startup and of stopped handlers, which Run or RunHandlers returns.
	failures []error
}

// New returns a router. It opens no connections and starts no goroutines. If the configuration is invalid, the error
// lists every problem. If logger is nil, only errors and setup warnings are logged, with [log/slog].
func New(cfg Config, logger watermill.LoggerAdapter) (*Router, error) {
	explicitPoll := cfg.Accepted.Poll

	if logger == nil {
		logger = logline.Unset{}
	}

	// The policy collects the warnings about the setup, so that they can fail the startup. The policy and the
	// router's name are attached to logger and to the loggers in cfg, which setDefaults must fill in first.
	cfg.setDefaults(logger)
	policy := cfg.newWarningPolicy()
	logger = cfg.attachWarningPolicy(policy, logger)
	logger = cfg.attachName(logger)

	if err := cfg.validate(); err != nil {
		return nil, err
	}

	cqrs := new(cqrsHandlers)
	innerLogger := logline.ObservingHandlers(logger, cqrs)

	// Watermill's timeout is longer, so that Config.CloseTimeout expires first.
	const closeMargin = 5 * time.Second
	inner, err := message.NewRouter(message.RouterConfig{CloseTimeout: cfg.CloseTimeout + closeMargin}, innerLogger)
	if err != nil {
		return nil, err
	}

	r := &Router{
		Router:             inner,
		cfg:                cfg,
		logger:             logger,
		warningPolicy:      policy,
		metrics:            telemetry.NewInbox(cfg.MeterProvider),
		store:              inspectStore(cfg),
		explicitPoll:       explicitPoll,
		cqrsHandlers:       cqrs,
		startupFinished:    make(chan struct{}),
		running:            make(chan struct{}),
		closing:            make(chan struct{}),
		embeddedClosing:    make(chan struct{}),
		closingSubscribers: make(chan struct{}),
		done:               make(chan struct{}),
		handlers:           map[*handler]bool{},
	}

	r.routerHandle = backend.New(routerAPI{router: r})
	r.registry = newConsumerRegistry(cfg.UnitOfWork, r.store)
	r.schedules = cfg.newSchedules(logger)
	r.forwarders, err = cfg.newForwarders()
	if err != nil {
		return nil, err
	}

	for _, warning := range broker.PublisherWarnings(cfg.DeadLetter.Publisher) {
		warning.Log(logger, watermill.LogFields{"publisher": "dead-letter topic"})
	}

	if cfg.forwardsForOthers() {
		logSharedOutbox.Log(logger, nil)
	}

	// Install the decorators and the outer stages before the application can add a middleware, so that those stages run
	// outside its middlewares.
	r.installInWatermill()
	addToProcess(r)
	return r, nil
}

// Run checks the handlers' settings and the database, and then handles messages until ctx is
// canceled, [Router.Close] is called or every subscription has ended. It also stops, and
// returns an error, if a migration changes the schema version.
//
// Run then shuts down gracefully, in this order: it waits for running handlers, drains the
// forwarders, stops the background workers and closes the subscribers.
//
// If ctx is canceled or Close is called during startup, Run skips the remaining checks, closes the
// subscribers and returns nil. It still returns invalid handler settings and failed subscriptions.
//
// Run can be called only once. Later calls return [ErrUsed].
func (r *Router) Run(ctx context.Context) error {
	if !r.runOrCloseCalled.CompareAndSwap(false, true) {
		return ErrUsed
	}
	defer close(r.done)
	defer removeFromProcess(r)

	// Repeated log lines are summarized periodically. Flush logs the counts that are still pending.
	defer logline.Flush(r.logger)

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.runCanceled = ctx.Done()

	// No handler has subscribed and no worker runs yet, so a failure here needs no shutdown.
	if err := r.checkSetup(ctx); err != nil {
		// Also report the rejected warnings, so that one attempt shows all that needs a fix.
		r.logPredictedRejections()
		return errors.Join(err, unsafeSetup(r.warningPolicy.EndStartup()))
	}

	// The database may be unchecked, so no worker starts and no handler subscribes. Watermill's router runs
	// nevertheless, because it passes on the subscribers and publishers that the shutdown closes.
	if r.isClosing() {
		r.beginClosing()
		return r.runAndShutDown(ctx, &workers{router: r})
	}

	stopHeartbeats, err := r.announce(ctx)
	if err != nil {
		return err
	}
	defer stopHeartbeats()

	// The workers ignore the cancellation of ctx, and run until background.stop is called below. The forwarders can
	// therefore still publish the messages of handlers that finish during the shutdown.
	background := r.startWorkers(ctx)
	background.start(context.WithoutCancel(ctx), "database", r.watchPauses, r.removeEndedPauses)

	return r.runAndShutDown(ctx, background)
}

// runAndShutDown runs Watermill's router, and then stops the workers and closes the subscribers and publishers.
func (r *Router) runAndShutDown(ctx context.Context, background *workers) error {
	runErr := r.runEmbedded(ctx)

	// Watermill's router also returns when every subscription has ended, so the shutdown may not have been signaled
	// yet. Close r.closing and r.embeddedClosing, and then wait until no subscription passes messages to a handler.
	r.beginClosing()
	r.signalEmbeddedClosing()
	r.pumps.Wait()

	// The forwarders stop before the subscribers are closed, because one object, such as a GoChannel,
	// can be both a subscriber and a forwarder's publisher.
	workersErr := background.stop()
	releaseErr := r.closeSubscribersAndPublishers()
	err := errors.Join(runErr, workersErr, releaseErr)

	r.mu.Lock() // RunHandlers can run concurrently
	err = errors.Join(err, errors.Join(r.failures...))
	r.mu.Unlock()

	// If a worker has panicked, repeat the panic in the caller's goroutine now that the shutdown is complete.
	background.rethrowPanic()
	return err
}

// Running returns a channel that is closed once the router has started: every handler has
// subscribed, and every startup check has passed. If startup fails or is stopped, the channel stays
// open, so also wait for [Router.Run] to return.
func (r *Router) Running() chan struct{} { return r.running }

// IsRunning reports whether the channel of [Router.Running] is closed. As in Watermill, it remains
// true after a shutdown.
func (r *Router) IsRunning() bool { return isClosed(r.running) }

// runEmbedded runs Watermill's router until it has closed.
func (r *Router) runEmbedded(ctx context.Context) error {
	returned := make(chan struct{})
	var watcher sync.WaitGroup
	watcher.Go(func() {
		// Watermill's router can fail before it runs, as in a plugin. Nothing has started then, and its Close would
		// block on the handlers.
		awaitAll(context.Background(), returned, r.Router.Running())
		if !r.Router.IsRunning() {
			return
		}

		r.reportStartup()
		r.closeEmbeddedOnShutdown(ctx, returned)
	})

	// Watermill runs its plugins in order, just before it starts the handlers. These three are added last, so that they
	// take account of the handlers, decorators and middlewares that the application's plugins add.
	r.AddPlugin(r.countHandlers, r.addSkipDecorator, addInnerStagesToEmbedded)
	err := r.Router.Run(ctx)

	close(returned)
	watcher.Wait()
	return err
}

// recordFailure records an error for Run or RunHandlers to return. During startup, it also begins the shutdown, so that
// Run returns the error. A router that is already running continues with its other handlers.
func (r *Router) recordFailure(err error) {
	r.mu.Lock()
	r.failures = append(r.failures, err)
	r.mu.Unlock()

	if !r.Router.IsRunning() {
		r.beginClosing()
	}
}

// addUnlessClosing adds 1 to each WaitGroup and returns true. If the router is closing, it adds nothing and
// returns false, because Run may already have finished waiting for the groups.
//
// beginClosing also holds r.mu, so the shutdown cannot begin between the check and the additions.
func (r *Router) addUnlessClosing(groups ...*sync.WaitGroup) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	if isClosed(r.closing) {
		return false
	}

	for _, group := range groups {
		group.Add(1)
	}

	return true
}
