package router

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
)

// AddHandler adds a handler that returns messages, as Watermill's AddHandler does. With an outbox
// in force what it returns is staged in the outbox under publishTopic, in the handler's own
// transaction, and the forwarder publishes it by Config.Publisher: publisher is not used then, and
// may be nil.
func (r *Router) AddHandler(handlerName, subscribeTopic string, subscriber message.Subscriber, publishTopic string, publisher message.Publisher, handlerFunc message.HandlerFunc) *message.Handler {
	b, subscriber := r.register(handlerName, subscribeTopic, subscriber, handlerFunc != nil)
	b.publisher, b.publishTopic = publisher, publishTopic
	return r.Router.AddHandler(handlerName, subscribeTopic, subscriber, publishTopic, cmp.Or[message.Publisher](publisher, noPublisher{}), r.inner(handlerFunc))
}

// noPublisher stands in place of nil, which a publisher decorator such as that of Watermill's metrics wraps, and
// then closes.
type noPublisher struct{}

func (noPublisher) Publish(string, ...*message.Message) error {
	return message.ErrOutputInNoPublisherHandler
}
func (noPublisher) Close() error { return nil }

// String is what Watermill's metrics and contexts call a publisher that is nil.
func (noPublisher) String() string { return "<nil>" }

// AddConsumerHandler adds a handler that returns no messages, as Watermill's AddConsumerHandler does.
func (r *Router) AddConsumerHandler(handlerName, subscribeTopic string, subscriber message.Subscriber, handlerFunc message.NoPublishHandlerFunc) *message.Handler {
	_, subscriber = r.register(handlerName, subscribeTopic, subscriber, handlerFunc != nil)
	inner := r.inner(func(msg *message.Message) ([]*message.Message, error) { return nil, handlerFunc(msg) })
	// Its new name is not in Watermill 1.5.0, and 1.5.1 requires a newer Prometheus client of everybody.
	return r.Router.AddNoPublisherHandler(handlerName, subscribeTopic, subscriber, func(msg *message.Message) error {
		_, err := inner(msg)
		return err
	})
}

// AddNoPublisherHandler is [Router.AddConsumerHandler] under the name that Watermill 1.5.0 uses.
func (r *Router) AddNoPublisherHandler(handlerName, subscribeTopic string, subscriber message.Subscriber, handlerFunc message.NoPublishHandlerFunc) *message.Handler {
	return r.AddConsumerHandler(handlerName, subscribeTopic, subscriber, handlerFunc)
}

// RunHandlers starts handlers that were added while the router runs, as Watermill's RunHandlers does. One that
// could not start is not tried again by the next call: it has [message.Handler.Stopped], and can be added anew then.
func (r *Router) RunHandlers(ctx context.Context) error {
	err := r.Router.RunHandlers(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	err = errors.Join(append(r.failures, err)...)
	r.failures = nil
	return err
}

// register remembers the handler for the checks at the start. The subscriber that it returns tells the
// subscription's own binding what is known of the handler.
func (r *Router) register(name, topic string, subscriber message.Subscriber, hasFunction bool) (*binding, message.Subscriber) {
	b := &binding{handler: name, topic: topic, subscriber: telemetry.Component(subscriber), arranged: true}
	b.origin = innermost(subscriber) // also of one that is not described
	for d, ok := subscriber.(*described); ok; d, ok = d.Subscriber.(*described) {
		d.tell(b)
	}
	if b.origin == nil {
		b.missing = "subscriber"
	} else if !hasFunction {
		b.missing = "function"
	}
	if !r.used.Load() { // else admit looks at it
		r.mu.Lock()
		defer r.mu.Unlock()
		r.registered = append(r.registered, b)
	}
	return b, &described{Subscriber: subscriber, describe: func(subscribed *binding) { *subscribed = *b }}
}

// forget drops the references to a handler that was stopped, with all that its function holds. What is left to close at the
// end is the application's own subscriber, which other handlers may still use, or the next one under this name.
func (r *Router) forget(decorated, own message.Subscriber) {
	if own == nil {
		return // nothing but the decorated one can close it
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := slices.Index(r.subscribers, decorated); i >= 0 {
		r.subscribers = slices.Delete(r.subscribers, i, i+1)
		if !slices.ContainsFunc(r.subscribers, func(other message.Subscriber) bool { return same(other, own) }) {
			r.subscribers = append(r.subscribers, own)
		}
	}
}

func same(a, b message.Subscriber) bool { return reflect.ValueOf(a).Comparable() && a == b }
