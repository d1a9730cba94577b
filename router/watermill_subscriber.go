package router

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// Watermill does not tell a subscriber decorator which handler it is applied to. This file discovers the
// handler's name, subscriber and settings while it subscribes.

// configuredSubscriber is a subscriber wrapper that carries a handler's settings, such as those passed to
// [Configure]. Watermill hides this wrapper behind its own decorator, so the router cannot read the
// settings directly. Instead, the wrapper's Subscribe method copies them into the subscribeRequest
// that the router puts in the context.
type configuredSubscriber struct {
	broker.Wrapper
	addSettings func(*handlerSpec)
}

// withSettings wraps s, so that addSettings adds settings to the handler's spec when the router subscribes.
func withSettings(s message.Subscriber, addSettings func(*handlerSpec)) *configuredSubscriber {
	return &configuredSubscriber{Subscriber: s, addSettings: addSettings}
}

// isConfigured reports whether s itself is a [configuredSubscriber], the wrapper that carries a handler's settings.
func isConfigured(s message.Subscriber) bool {
	_, ok := s.(*configuredSubscriber)
	return ok
}

// subscribeRequest collects a handler's settings from the wrappers around its subscriber while
// Subscribe runs. It is stored in the context of Subscribe, and so also in the message contexts
// that derive from it.
type subscribeRequest struct {
	spec handlerSpec
	// returned is set when the router's Subscribe call has returned. A handler may later call Subscribe
	// with its message's context, which still carries this request. That call must not change spec.
	returned atomic.Bool
}

// substituteSource is a context value that makes [configuredSubscriber.Subscribe] call the subscribe field instead
// of the real subscriber. Messages from another source, such as the inbox, then pass through
// Watermill's subscriber decorator too, if [bypassWatermillDecorator] has left it in place.
type substituteSource struct {
	subscribe func(context.Context, string) (<-chan *message.Message, error)
	request   *subscribeRequest
}

// subscribeKey is the context key of a *subscribeRequest or a substituteSource.
type subscribeKey struct{}

// Subscribe reports the wrapper's settings to the router, and then subscribes. With a substituteSource in ctx,
// it subscribes to that source instead.
func (c *configuredSubscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	switch v := ctx.Value(subscribeKey{}).(type) {
	case substituteSource:
		// Replace the substituteSource in the context with the request. The source's messages inherit the context, and
		// a Subscribe call with a message's context must not be redirected too.
		return v.subscribe(context.WithValue(ctx, subscribeKey{}, v.request), topic)
	case *subscribeRequest:
		if !v.returned.Load() {
			c.apply(&v.spec)
		}
	}

	return c.Subscriber.Subscribe(ctx, topic)
}

// apply adds the wrapper's settings to spec, and appends the wrapper to spec.subscriberLayers, from which the router
// learns the subscriber's type and properties.
func (c *configuredSubscriber) apply(spec *handlerSpec) {
	c.addSettings(spec)
	spec.subscriberLayers = append(slices.Clip(spec.subscriberLayers), c) // copies of spec must not share the new element
}

// applyWrappers applies the wrappers on the outside of subscriber to s, outermost first, as Subscribe
// would. It stops at the first layer that is not such a wrapper.
func (s *handlerSpec) applyWrappers(subscriber message.Subscriber) {
	for {
		wrapper, ok := subscriber.(*configuredSubscriber)
		if !ok {
			return
		}

		wrapper.apply(s)
		subscriber = wrapper.Subscriber
	}
}

// subscriber returns the application's subscriber without the wrappers that carry the handler's settings, or nil if it
// is unknown. s.subscriberLayers lists those wrappers outermost first, so the result is the first wrapped subscriber
// that is not such a wrapper itself.
func (s handlerSpec) subscriber() message.Subscriber {
	for _, layer := range s.subscriberLayers {
		if c, ok := layer.(*configuredSubscriber); ok && !isConfigured(c.Subscriber) {
			return c.Subscriber
		}
	}
	return nil
}

// bypassWatermillDecorator takes apart Watermill's subscriber decorator, whose goroutine only adds the handler's name
// and topics to each message's context. It returns the subscriber inside, and a function that adds those values. The
// returned subscriber is a [configuredSubscriber], which the router needs to inspect it and to deliver retries.
//
// If the decorator's unexported fields cannot be read, the decorator stays in place.
func bypassWatermillDecorator(
	decorated message.Subscriber,
) (_ message.Subscriber, addHandlerValues func(*message.Message)) {
	inner, transform := broker.UnwrapTransformDecorator(decorated)
	if inner == nil || transform == nil {
		return decorated, func(*message.Message) {}
	}
	// Only the Subscribe method of a configuredSubscriber reports the subscriber to the router, and accepts a
	// substituteSource. A plain subscriber therefore gets a wrapper without settings.
	if !isConfigured(inner) {
		inner = withSettings(inner, func(*handlerSpec) {})
	}

	// transform adds each value to the context separately. The values that this library knows, such as the handler's
	// name and topics, are the same for every message. They are therefore read once from a sample, and added in one
	// allocation. If the sample has any other value, as a later Watermill release could add, that value may differ
	// between messages, so transform stays in use.
	sample := message.NewMessage("", nil)
	transform(sample)
	if !introspect.HasOnlyKeys(sample.Context(), delivery.IsRouterKey) {
		return inner, transform
	}

	values := delivery.RouterValuesOf(sample.Context())
	return inner, func(msg *message.Message) { msg.SetContext(ctxvalue.WithLookup(msg.Context(), values)) }
}

// identifyEmbeddedHandler stores the name, topics and publisher of a handler that was added directly to the embedded
// Watermill router in s.request.spec. Watermill reveals the name and topics only in the context of each message. The
// function therefore subscribes to a substitute source with one empty message, the probe, and reads the values that are
// added to it. The probe reaches neither the broker nor the handler.
func (s *subscription) identifyEmbeddedHandler() {
	probe := func(ctx context.Context, _ string) (<-chan *message.Message, error) {
		out := make(chan *message.Message, 1)
		out <- message.NewMessageWithContext(ctx, "", nil)
		close(out)
		return out, nil
	}

	spec := &s.request.spec

	// Watermill has decorated this handler's publisher just before it subscribes, and deferPublisherClose has stored
	// it.
	spec.publisher = *s.router.startingPublisher.Load()

	probeCtx := context.WithValue(s.ctx, subscribeKey{}, substituteSource{subscribe: probe, request: s.request})
	in, err := s.subscriber.Subscribe(probeCtx, spec.topic)
	if err != nil {
		return // the probe itself never fails, so a wrapper has rejected it; the handler's name stays unknown
	}

	for msg := range in {
		s.addHandlerValues(msg)
		ctx := msg.Context()

		spec.name = message.HandlerNameFromCtx(ctx)
		spec.publishTopic = message.PublishTopicFromCtx(ctx)
		// A decorator can subscribe to another topic.
		spec.topic = cmp.Or(message.SubscribeTopicFromCtx(ctx), spec.topic)
		msg.Ack()
	}
}
