package router

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// AddHandler adds a handler that returns messages, like Watermill's AddHandler.
//
// With an outbox, the returned messages are inserted under publishTopic in the handler's
// transaction, and a forwarder sends them to Config.Publisher or to the topic's route in
// Config.Routes. The publisher argument is then unused and may be nil. The router logs a warning if
// the messages go to a different publisher.
func (r *Router) AddHandler(handlerName, subscribeTopic string, subscriber message.Subscriber, publishTopic string, publisher message.Publisher, handlerFunc message.HandlerFunc) *message.Handler {
	spec := handlerSpec{name: handlerName, topic: subscribeTopic, publishTopic: publishTopic, hasPublisher: publisher != nil, publisher: publisher}
	subscriber = r.register(spec, subscriber, handlerFunc != nil)
	return r.Router.AddHandler(handlerName, subscribeTopic, subscriber, publishTopic, cmp.Or[message.Publisher](publisher, noPublisher{}), withInnerStages(handlerFunc))
}

var withInnerStages = innerStages(func(*handler) bool { return true })

// AddConsumerHandler adds a handler that returns no messages, like Watermill's AddConsumerHandler.
func (r *Router) AddConsumerHandler(handlerName, subscribeTopic string, subscriber message.Subscriber, handlerFunc message.NoPublishHandlerFunc) *message.Handler {
	subscriber = r.register(handlerSpec{name: handlerName, topic: subscribeTopic}, subscriber, handlerFunc != nil)
	inner := withInnerStages(func(msg *message.Message) ([]*message.Message, error) { return nil, handlerFunc(msg) })
	// Call AddNoPublisherHandler, because AddConsumerHandler was added in Watermill 1.5.1.
	// Requiring that version would force a newer Prometheus client on all users.
	return r.Router.AddNoPublisherHandler(handlerName, subscribeTopic, subscriber, func(msg *message.Message) error {
		_, err := inner(msg)
		return err
	})
}

// AddNoPublisherHandler is [Router.AddConsumerHandler] under the name that Watermill 1.5.0 uses.
func (r *Router) AddNoPublisherHandler(handlerName, subscribeTopic string, subscriber message.Subscriber, handlerFunc message.NoPublishHandlerFunc) *message.Handler {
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
// rabbitmq does so by default. Watermill's AMQP subscriber has one message in flight; use
// [Parallel] to raise that number.
func (r *Router) AddBatchHandler(handlerName, subscribeTopic string, subscriber message.Subscriber, cfg BatchConfig, fn middleware.BatchFunc) *message.Handler {
	spec := handlerSpec{name: handlerName, topic: subscribeTopic, publishTopic: cfg.PublishTopic, batch: &cfg}
	subscriber = r.register(spec, forBatches(subscriber, cmp.Or(cfg.MaxMessages, middleware.DefaultBatch)), fn != nil)
	handle := perHandler(func(h *handler, _ message.HandlerFunc) message.HandlerFunc {
		return pipeline.Wrap(h.batchHandler(fn), h.stages.Inner())
	})
	return r.Router.AddHandler(handlerName, subscribeTopic, subscriber, cfg.PublishTopic, noPublisher{}, handle(nil))
}

// RunHandlers starts handlers that were added to the running router, like Watermill's RunHandlers.
// A handler that fails to start is not retried. It can be added again after
// [message.Handler.Stopped].
func (r *Router) RunHandlers(ctx context.Context) error {
	err := r.Router.RunHandlers(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	err = errors.Join(append(r.failures, err)...)
	r.failures = nil
	return err
}

// register records a handler for the startup checks. It returns a wrapper around subscriber that
// passes the handler's name, topics and settings to the router when Watermill subscribes.
func (r *Router) register(spec handlerSpec, subscriber message.Subscriber, hasFunction bool) message.Subscriber {
	spec.wrapped = true
	own := spec
	outer := configure(subscriber, func(s *handlerSpec) { *s = own })
	for c, ok := outer, true; ok; c, ok = c.Subscriber.(*configured) {
		c.apply(&spec)
	}
	if spec.subscriber() == nil {
		own.missing = "subscriber"
	} else if !hasFunction {
		own.missing = "function"
	}
	if spec.missing = own.missing; !r.used.Load() { // otherwise it is checked when it subscribes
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
