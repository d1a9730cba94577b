package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/batch"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// This file adds handlers to the router, and tracks those that are running.

// AddHandler adds a handler that returns messages, like Watermill's AddHandler.
//
// With an outbox, the returned messages are inserted under publishTopic in the handler's
// transaction, and a forwarder sends them to Config.Publisher or to the topic's route in
// Config.Routes. The publisher argument is then unused and may be nil. Startup fails if the messages
// would go to a different publisher, or miss a publisher decorator or a custom middleware.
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

	// The publisher may be nil with an outbox, so Watermill gets a placeholder.
	if publisher == nil {
		publisher = noPublisher{}
	}
	handle := withInnerStages(handlerFunc)

	return r.addHandlerUnlessClosed(func() *message.Handler {
		return r.Router.AddHandler(handlerName, subscribeTopic, subscriber, publishTopic, publisher, handle)
	})
}

// withInnerStages wraps a handler's function in the stages that run inside the application's middlewares: the
// transaction, the inbox and the outbox.
var withInnerStages = innerStages(everyHandler)

func everyHandler(*handler) bool { return true }

// AddConsumerHandler adds a handler that returns no messages, like Watermill's AddConsumerHandler.
func (r *Router) AddConsumerHandler(
	handlerName, subscribeTopic string,
	subscriber message.Subscriber,
	handlerFunc message.NoPublishHandlerFunc,
) *message.Handler {
	subscriber = r.register(handlerSpec{name: handlerName, topic: subscribeTopic}, subscriber, handlerFunc != nil)
	inner := withInnerStages(func(msg *message.Message) ([]*message.Message, error) {
		return nil, handlerFunc(msg)
	})

	return r.addHandlerUnlessClosed(func() *message.Handler {
		return r.Router.AddConsumerHandler(handlerName, subscribeTopic, subscriber, func(msg *message.Message) error {
			_, err := inner(msg)
			return err
		})
	})
}

// AddNoPublisherHandler is [Router.AddConsumerHandler]. It overrides Watermill's method of this name, which would bypass the inbox.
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

	// A subscriber that supports it raises its in-flight limit, so that a batch can fill.
	subscriber = forBatches(subscriber, cmp.Or(cfg.MaxMessages, batch.DefaultMaxMessages))
	subscriber = r.register(spec, subscriber, fn != nil)

	// The function that collects the batches needs the handler's plan, which exists only once the handler has
	// subscribed. perHandler therefore builds it at the first message. The result is a middleware that calls fn and
	// ignores its next handler, so nil is passed for that below.
	batching := perHandler(func(h *handler, _ message.HandlerFunc) message.HandlerFunc {
		return pipeline.Wrap(h.batchHandler(fn), h.stages.Inner())
	})

	return r.addHandlerUnlessClosed(func() *message.Handler {
		return r.Router.AddHandler(handlerName, subscribeTopic, subscriber, cfg.PublishTopic, noPublisher{}, batching(nil))
	})
}

// RunHandlers starts handlers that were added to the running router, like Watermill's RunHandlers.
// A handler that fails to start is not retried. It can be added again after
// [message.Handler.Stopped].
func (r *Router) RunHandlers(ctx context.Context) (err error) {
	// At shutdown, closeEmbedded holds r.addHandlerMu while it skips the unstarted handlers. Taking the lock waits until
	// it has finished, so that r.handlerSkipped is up to date below.
	r.addHandlerMu.Lock()
	embeddedIsClosing := r.skipUnstarted.Load()
	r.addHandlerMu.Unlock()

	// A closing Watermill router blocks this call while it waits for running handlers, which may
	// include the caller.
	if !embeddedIsClosing {
		err = r.Router.RunHandlers(ctx)
	}

	// A handler that was added or started during the shutdown never subscribes. Report that once.
	if err == nil && r.handlerSkipped.Swap(false) {
		err = fmt.Errorf("router: start handlers: %w", errClosedWhileSubscribing)
	}

	r.health.forgetFailedStarts()

	r.mu.Lock()
	defer r.mu.Unlock()

	// guard.Subscribe hides a failed subscription from Watermill, and records the error in r.failures. Return those
	// errors and clear them, so that Run does not return them again.
	err = errors.Join(append(r.failures, err)...)
	r.failures = nil
	r.latePlans = nil
	return err
}

// register records a handler for the startup checks. It returns a wrapper around subscriber that
// passes the handler's name, topics and settings to the router when Watermill subscribes.
func (r *Router) register(spec handlerSpec, subscriber message.Subscriber, hasFunction bool) message.Subscriber {
	spec.addedThroughRouter = true

	// There are two copies of the spec. asAdded has only what the caller has passed. At Subscribe, the outer wrapper
	// reports that copy, and inner wrappers such as Parallel then add their settings to it. The closure captures the
	// variable, so it also sees asAdded.missingArgument, which is set below.
	asAdded := spec
	outer := withSettings(subscriber, func(s *handlerSpec) { *s = asAdded })

	// The startup checks run before Subscribe, so the second copy gets the wrappers' settings now, as far as they are
	// visible.
	spec.applyWrappers(outer)

	// The methods that add handlers return no error, so the validation at startup reports a nil argument.
	if spec.subscriber() == nil {
		asAdded.missingArgument = "subscriber"
	} else if !hasFunction {
		asAdded.missingArgument = "function"
	}
	spec.missingArgument = asAdded.missingArgument

	predicted := r.predictPlan(spec)

	r.mu.Lock()
	defer r.mu.Unlock()

	// A late handler is checked when it subscribes, but the check of another can depend on it; see hasBrokerHandler.
	if r.runOrCloseCalled.Load() {
		r.latePlans = append(r.latePlans, predicted)
		return outer
	}

	r.registeredSpecs = append(r.registeredSpecs, spec)
	predicted.holdBackMessages()
	return outer
}

// replaceSubscriberToClose lets a stopped handler's function be garbage collected. In the list of subscribers that
// Run closes at shutdown, it replaces decorated, which can reference the handler, with own, the
// application's plain subscriber. own stays open, because other handlers may still use it.
func (r *Router) replaceSubscriberToClose(decorated, own message.Subscriber) {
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

// addRunningHandler adds h to the running handlers. It rejects a consumer name that is in use, because two handlers
// with the same consumer would skip each other's messages. It also rejects a second handler for a throttled
// consumer.
func (r *Router) addRunningHandler(h *handler) error {
	p := &h.plan

	r.mu.Lock()
	defer r.mu.Unlock()

	for other := range r.handlers {
		if err := p.rejectSharedThrottledConsumer(&other.plan); err != nil {
			return err
		}

		sharesInboxRows := h.hasConsumer() && other.plan.hasInbox && other.plan.consumer == p.consumer
		if sharesInboxRows {
			return fmt.Errorf("router: the consumer name %q of topic %q is already used by a handler of topic %q, so the handlers would skip each other's messages; give each handler a unique SubscriberConfig.Consumer",
				p.consumer, p.spec.topic, other.plan.spec.topic)
		}
	}

	r.handlers[h] = true
	return nil
}

// removeRunningHandler removes h from the running handlers. That frees its consumer name, so that a stopped handler can
// be added again.
//
// It is called when the handler's subscription ends, or its start is aborted.
func (r *Router) removeRunningHandler(h *handler) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.handlers, h)
}

// runningHandlers returns the handlers that have an open subscription.
func (r *Router) runningHandlers() []*handler {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.handlers))
}

// consumerNames returns the sorted, distinct consumers that have an inbox and an open subscription. It uses plan.name,
// because for an inbox subscriber that is the consumer of the stored rows.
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
