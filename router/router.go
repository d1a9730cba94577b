package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/base/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
	"github.com/watermill-inbox/watermill-inbox/middleware"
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

	cfg        Config
	logger     watermill.LoggerAdapter
	forwarders []*outboxstore.Forwarder // one for each route; empty when another process forwards
	schedules  []*recurring.Schedule
	metrics    *telemetry.Inbox
	store      storeFeatures

	health  healthState
	outages pipeline.Outages

	policy        *logline.Policy      // collects the warnings of the startup; see Config.Strict
	startupEnd    sync.Once            // runs finishStartup
	formerBacklog []inboxstore.Backlog // read before the handlers subscribe, for warnOfFormerBacklog

	used atomic.Bool // Run or Close has been called

	// The signals of the shutdown, in their usual order.
	runCanceled <-chan struct{} // closed when the context of Run is canceled
	closing     chan struct{}   // closed when handlers get no new messages
	ending      chan struct{}   // closed when Watermill's router is closing or has returned
	endOnce     sync.Once       // closes ending
	releasing   chan struct{}   // closed when the subscribers are about to be closed
	done        chan struct{}   // closed when Run has returned

	pumps       sync.WaitGroup // subscriptions that can still pass messages to their handlers
	goroutines  sync.WaitGroup // all goroutines of subscriptions; some end only when their subscriber is closed
	subscribing sync.WaitGroup // Subscribe calls in progress

	subscribed      atomic.Int64 // the number of handlers that have subscribed
	assembled       atomic.Int64 // the number of handlers to which Watermill has applied the middlewares
	startupHandlers int64        // the number of handlers that were added before Run

	// startingPublisher is the publisher of the handler that Watermill is starting. Watermill starts one
	// handler at a time, and decorates its publisher just before it subscribes.
	startingPublisher atomic.Pointer[message.Publisher]

	// At shutdown, a handler that has not started is dismissed: it starts without a subscription, and
	// stops immediately. See closeEmbedded.
	adding     sync.Mutex  // held while a handler is added, and while unstarted handlers are dismissed
	dismissing atomic.Bool // handlers that start now are dismissed
	dismissed  atomic.Bool // a handler was dismissed, and RunHandlers has not reported it yet

	mu              sync.Mutex               // guards the fields below
	registered      []handlerSpec            // the handlers that were added through this type before Run
	handlers        map[*handler]bool        // those with an open subscription
	pendingNames    []*handler               // those whose new names are recorded at the end of startup
	subscribers     []message.Subscriber     // closed at shutdown
	closePublishers []func() error           // called at shutdown
	rescues         []<-chan struct{}        // each is closed when a subscriber has finished its rescue
	discarding      []discardingSubscription // must end before the subscribers are closed; see awaitDiscarding
	failures        []error                  // startup errors, returned by Run or RunHandlers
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
	logger = cfg.applyPolicy(policy, logger)
	logger = cfg.applyName(logger)

	store := inspectStore(cfg)
	if err := cfg.validate(store); err != nil {
		return nil, err
	}

	// Watermill's timeout is longer, so that Config.CloseTimeout expires first.
	const closeMargin = 5 * time.Second
	inner, err := message.NewRouter(message.RouterConfig{CloseTimeout: cfg.CloseTimeout + closeMargin}, logger)
	if err != nil {
		return nil, err
	}

	r := &Router{
		Router: inner, cfg: cfg, logger: logger, policy: policy, metrics: telemetry.NewInbox(cfg.MeterProvider), store: store,
		closing: make(chan struct{}), ending: make(chan struct{}), releasing: make(chan struct{}), done: make(chan struct{}), handlers: map[*handler]bool{},
	}

	r.schedules = cfg.newSchedules(logger)
	r.forwarders, err = cfg.newForwarders()
	if err != nil {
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
	defer logline.Flush(r.logger)

	if err := r.checkSetup(ctx); err != nil {
		// Also report the warnings that Config.Strict has rejected so far.
		_, rejected := r.policy.EndStartup()
		if len(rejected) > 0 {
			return errors.Join(err, strictError(rejected))
		}
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.runCanceled = ctx.Done()

	background := r.startWorkers(ctx)
	background.start(context.WithoutCancel(ctx), "pauses", r.watchPauses)

	runErr := r.runEmbedded(ctx)

	// Watermill's router also returns when every subscription has ended, so the shutdown may not have
	// been signaled yet.
	r.beginClosing()
	r.endOnce.Do(func() { close(r.ending) })
	r.pumps.Wait()

	// The forwarders stop before the subscribers are closed, because one object, such as a GoChannel,
	// can be both a subscriber and a forwarder's publisher.
	workersErr := background.stop()
	releaseErr := r.closeSubscribersAndPublishers()
	err := errors.Join(runErr, workersErr, releaseErr)

	r.mu.Lock() // RunHandlers can run concurrently
	err = errors.Join(err, errors.Join(r.failures...))
	r.mu.Unlock()

	background.rethrowPanic()
	return err
}

// runEmbedded runs Watermill's router until it has closed.
func (r *Router) runEmbedded(ctx context.Context) error {
	returned := make(chan struct{})
	var closer sync.WaitGroup
	closer.Go(func() { r.closeWhenAsked(ctx, returned) })

	// These plugins are added only now, so that they run after the application's plugins.
	r.AddPlugin(r.countHandlers, r.dismissUnstarted, wrapEmbedded)
	err := r.Router.Run(ctx)

	close(returned)
	closer.Wait()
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

// AddHandler adds a handler that returns messages, like Watermill's AddHandler.
//
// With an outbox, the returned messages are inserted under publishTopic in the handler's
// transaction, and a forwarder sends them to Config.Publisher or to the topic's route in
// Config.Routes. The publisher argument is then unused and may be nil. The router logs a warning if
// the messages go to a different publisher.
func (r *Router) AddHandler(
	handlerName, subscribeTopic string,
	subscriber message.Subscriber,
	publishTopic string,
	publisher message.Publisher,
	handlerFunc message.HandlerFunc,
) *message.Handler {
	spec := handlerSpec{
		name:         handlerName,
		topic:        subscribeTopic,
		publishTopic: publishTopic,
		hasPublisher: publisher != nil,
		publisher:    publisher,
	}
	subscriber = r.register(spec, subscriber, handlerFunc != nil)

	if publisher == nil {
		publisher = noPublisher{}
	}
	handle := withInnerStages(handlerFunc)

	return r.unlessClosed(func() *message.Handler {
		return r.Router.AddHandler(handlerName, subscribeTopic, subscriber, publishTopic, publisher, handle)
	})
}

var withInnerStages = innerStages(func(*handler) bool { return true })

// AddConsumerHandler adds a handler that returns no messages, like Watermill's AddConsumerHandler.
func (r *Router) AddConsumerHandler(
	handlerName, subscribeTopic string,
	subscriber message.Subscriber,
	handlerFunc message.NoPublishHandlerFunc,
) *message.Handler {
	subscriber = r.register(handlerSpec{name: handlerName, topic: subscribeTopic}, subscriber, handlerFunc != nil)
	inner := withInnerStages(func(msg *message.Message) ([]*message.Message, error) { return nil, handlerFunc(msg) })

	// Call AddNoPublisherHandler, because AddConsumerHandler was added in Watermill 1.5.1.
	// Requiring that version would force a newer Prometheus client on all users.
	return r.unlessClosed(func() *message.Handler {
		return r.Router.AddNoPublisherHandler(handlerName, subscribeTopic, subscriber, func(msg *message.Message) error {
			_, err := inner(msg)
			return err
		})
	})
}

// AddNoPublisherHandler is [Router.AddConsumerHandler] under the name that Watermill 1.5.0 uses.
func (r *Router) AddNoPublisherHandler(
	handlerName, subscribeTopic string,
	subscriber message.Subscriber,
	handlerFunc message.NoPublishHandlerFunc,
) *message.Handler {
	return r.AddConsumerHandler(handlerName, subscribeTopic, subscriber, handlerFunc)
}

// BatchConfig configures a batch handler.
type BatchConfig struct {
	// MaxMessages is the maximum number of messages in a batch, from 1 to 1,000. Defaults to 100.
	MaxMessages int
	// Wait is how long an incomplete batch waits for more messages.
	//
	// Defaults to 0. A batch then contains the messages that arrived while the previous batch was
	// being handled, and a single message is not delayed.
	Wait time.Duration
	// PublishTopic is the outbox topic for the messages that the batch function returns. If it is
	// empty, the function must not return messages.
	PublishTopic string
}

// AddBatchHandler adds a handler that receives several messages in one transaction. See
// [middleware.BatchFunc]. Batches run one at a time, in the order of the subscription, on one
// database connection.
//
// The subscription should have at least twice MaxMessages in flight. A subscriber of package
// rabbitmq or kafka does so by default. Watermill's AMQP subscriber has one message in flight; use
// [Parallel] to raise that number.
func (r *Router) AddBatchHandler(
	handlerName, subscribeTopic string,
	subscriber message.Subscriber,
	cfg BatchConfig,
	fn middleware.BatchFunc,
) *message.Handler {
	spec := handlerSpec{name: handlerName, topic: subscribeTopic, publishTopic: cfg.PublishTopic, batch: &cfg}
	subscriber = forBatches(subscriber, cmp.Or(cfg.MaxMessages, middleware.DefaultBatch))
	subscriber = r.register(spec, subscriber, fn != nil)

	// The function that collects the batches needs the handler's plan, so it is built at the first
	// message. It calls fn instead of a next handler.
	batching := perHandler(func(h *handler, _ message.HandlerFunc) message.HandlerFunc {
		return pipeline.Wrap(h.batchHandler(fn), h.stages.Inner())
	})

	return r.unlessClosed(func() *message.Handler {
		return r.Router.AddHandler(handlerName, subscribeTopic, subscriber, cfg.PublishTopic, noPublisher{}, batching(nil))
	})
}

// RunHandlers starts handlers that were added to the running router, like Watermill's RunHandlers.
// A handler that fails to start is not retried. It can be added again after
// [message.Handler.Stopped].
func (r *Router) RunHandlers(ctx context.Context) (err error) {
	r.adding.Lock()
	closed := r.dismissing.Load()
	r.adding.Unlock()

	if !closed { // Watermill blocks this call while it waits for running handlers, which may include the caller
		err = r.Router.RunHandlers(ctx)
	}
	if err == nil && r.dismissed.Swap(false) {
		err = fmt.Errorf("router: start handlers: %w", errClosedMeanwhile)
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	err = errors.Join(append(r.failures, err)...)
	r.failures = nil
	return err
}

// register records a handler for the startup checks. It returns a wrapper around subscriber that
// passes the handler's name, topics and settings to the router when Watermill subscribes.
func (r *Router) register(spec handlerSpec, subscriber message.Subscriber, hasFunction bool) message.Subscriber {
	spec.addedThroughRouter = true

	// The wrapper reports the handler as it was added. The inner wrappers add their settings when
	// Subscribe reaches them. The closure also sees the later change to asAdded.missing.
	asAdded := spec
	outer := configure(subscriber, func(s *handlerSpec) { *s = asAdded })

	// The startup checks run before Subscribe, so collect the settings that are already visible.
	spec.applyWrappers(outer)

	if spec.subscriber() == nil {
		asAdded.missing = "subscriber"
	} else if !hasFunction {
		asAdded.missing = "function"
	}
	spec.missing = asAdded.missing

	if !r.used.Load() { // otherwise it is checked when it subscribes
		r.mu.Lock()
		defer r.mu.Unlock()
		r.registered = append(r.registered, spec)
	}

	return outer
}

// noPublisher replaces a nil publisher. Decorators such as Watermill's metrics decorator would
// otherwise wrap the nil publisher and call Close on it.
type noPublisher struct{}

func (noPublisher) Publish(string, ...*message.Message) error {
	return message.ErrOutputInNoPublisherHandler
}
func (noPublisher) Close() error { return nil }

// String returns Watermill's name for a nil publisher.
func (noPublisher) String() string { return "<nil>" }

// addUnlessClosing adds 1 to each WaitGroup and returns true. If the router is closing, it adds nothing and
// returns false, because Run may already have finished waiting for the groups.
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

// forgetDecorated lets a stopped handler's function be garbage collected. In the list of subscribers that
// Run closes at shutdown, it replaces decorated, which can reference the handler, with own, the
// application's plain subscriber. own stays open, because other handlers may still use it.
func (r *Router) forgetDecorated(decorated, own message.Subscriber) {
	r.mu.Lock()
	defer r.mu.Unlock()

	i := slices.Index(r.subscribers, decorated)
	if i < 0 || own == nil {
		return
	}
	r.subscribers = slices.Delete(r.subscribers, i, i+1)

	// Comparing interface values panics if their type is not comparable.
	listed := introspect.Comparable(own) && slices.Contains(r.subscribers, own)
	if !listed {
		r.subscribers = append(r.subscribers, own)
	}
}

// reserveConsumer registers a handler. It rejects a consumer name that is in use, because two handlers with
// the same consumer would skip each other's messages.
func (r *Router) reserveConsumer(h *handler) error {
	p := &h.plan
	r.mu.Lock()
	defer r.mu.Unlock()

	for other := range r.handlers {
		if err := p.checkThrottledName(&other.plan); err != nil {
			return err
		}

		if h.hasConsumer() && other.plan.inbox && other.plan.consumer == p.consumer {
			return fmt.Errorf("router: the consumer name %q of topic %q is already used by a handler of topic %q, so the handlers would skip each other's messages; give each handler a unique SubscriberConfig.Consumer",
				p.consumer, p.spec.topic, other.plan.spec.topic)
		}

		if p.transport.Records && other.plan.spec.recordSource == p.spec.recordSource {
			return fmt.Errorf("router: the handlers %q and %q both consume %s, so each would miss the other's messages; give each handler a subscriber with its own ConsumerGroup",
				other.plan.spec.name, p.spec.name, p.spec.recordSource)
		}
	}

	r.handlers[h] = true
	return nil
}

// releaseConsumer frees the consumer name, so that a stopped handler can be added again.
func (r *Router) releaseConsumer(h *handler) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.handlers, h)
}

// consumerNames returns the consumers that have an inbox and an open subscription.
func (r *Router) consumerNames() (names []string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for h := range r.handlers {
		if h.hasConsumer() {
			names = append(names, h.plan.name)
		}
	}

	slices.Sort(names)
	return slices.Compact(names) // inbox subscribers can share a consumer
}
