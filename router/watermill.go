package router

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
)

// This file installs the router's middlewares and decorators in Watermill's router. Watermill does
// not tell a middleware or decorator which handler it is applied to, so each has to discover that.

// attach installs the subscriber and publisher decorators, and the outer stages: the middlewares
// that run outside the application's middlewares, such as telemetry and retries.
//
// The inner stages (transaction, inbox and outbox) run inside the application's middlewares and are
// installed elsewhere. AddHandler and similar methods wrap the handler's function in them. For
// handlers added directly to the embedded Watermill router, wrapEmbedded and wrapLate add them.
func (r *Router) attach() {
	outer := perHandler(func(h *handler, next message.HandlerFunc) message.HandlerFunc {
		return markLogged(pipeline.Wrap(h.reportSwallowed(next), h.stages.Outer()))
	})
	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		r.assembled.Add(1) // Watermill applies the first middleware last
		return outer(next)
	})

	r.AddPlugin(func(*message.Router) error {
		if !r.used.Load() {
			return errors.New("router: Run was called on the embedded Watermill router, which skips the startup checks and the forwarder; call Run on the router that router.New returned")
		}
		return nil
	})

	r.AddSubscriberDecorators(r.guard)
	r.AddPublisherDecorators(r.deferClose)
}

// markLogged keeps Watermill from logging a failed delivery a second time.
func markLogged(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		ctx := msg.Context()
		produced, err := next(msg)
		if err == nil {
			return produced, nil
		}

		if d := delivery.In(ctx); d != nil && d.FailureLogged.Load() {
			err = logline.MarkLogged(err)
		}

		return produced, err
	}
}

// perHandler returns a middleware that calls compose at the first message of each handler, and
// reuses the result.
func perHandler(compose func(h *handler, next message.HandlerFunc) message.HandlerFunc) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			h := handlerIn(msg.Context())
			if h == nil {
				return nil, pipeline.ErrContextLost
			}

			composed, ok := h.composed.Load(&next)
			if !ok {
				composed, _ = h.composed.LoadOrStore(&next, compose(h, next))
			}

			return composed.(message.HandlerFunc)(msg)
		}
	}
}

// handlerIn returns the handler of the delivery in ctx, or nil.
func handlerIn(ctx context.Context) *handler {
	h, _ := delivery.RouteIn(ctx).Handler.(*handler)
	return h
}

// innerStages returns a middleware that adds the transaction, inbox and outbox middlewares to each
// handler for which selected returns true.
func innerStages(selected func(*handler) bool) message.HandlerMiddleware {
	return perHandler(func(h *handler, next message.HandlerFunc) message.HandlerFunc {
		if !selected(h) {
			return next
		}
		return h.withInner(next)
	})
}

// wrapEmbedded is a Watermill plugin that adds the transaction, inbox and outbox middlewares to
// handlers that were added directly to the embedded Watermill router. It is the last plugin, so
// middlewares that the application's plugins add run outside the transaction.
func wrapEmbedded(embedded *message.Router) error {
	embedded.AddMiddleware(innerStages(func(h *handler) bool { return !h.plan.spec.addedThroughRouter && !h.addedLate }))
	return nil
}

// wrapLate adds the transaction, inbox and outbox middlewares to a handler that was added directly
// to the embedded Watermill router after startup. Watermill runs later middlewares inside earlier
// ones, so adding these last keeps the handler's own middlewares outside the transaction.
func (r *Router) wrapLate(own *handler) {
	own.addedLate = true

	// Wait for handlers that are starting: they read the list of middlewares, which AddMiddleware
	// changes without a lock. The wait has a timeout, because a handler never starts if a decorator
	// has rejected its subscription.
	deadline := time.Now().Add(time.Second)
	for r.assembled.Load() < r.subscribed.Load() {
		if time.Now().After(deadline) {
			r.assembled.Store(r.subscribed.Load()) // later calls must not wait for the same handler
		}
		time.Sleep(time.Millisecond)
	}

	// Watermill never removes a middleware. Capture only the handler's stopped channel, so that the
	// handler can be garbage collected after it stops.
	stopped := own.stopped
	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		if isClosed(stopped) {
			return next
		}
		return innerStages(func(h *handler) bool { return h.stopped == stopped })(next)
	})
}

// configuredSubscriber is a subscriber wrapper that carries a handler's settings, such as those passed to
// [Configure]. Watermill hides this wrapper behind its own decorator, so the router cannot read the
// settings directly. Instead, the wrapper's Subscribe method copies them into the subscribeRequest
// that the router puts in the context.
type configuredSubscriber struct {
	transport.Wrapper
	describe func(*handlerSpec)
}

// configure wraps s, so that describe adds settings to the handler's spec when the router subscribes.
func configure(s message.Subscriber, describe func(*handlerSpec)) *configuredSubscriber {
	return &configuredSubscriber{Wrapper: transport.Wrapper{Subscriber: s}, describe: describe}
}

func isConfigured(s message.Subscriber) bool {
	_, ok := s.(*configuredSubscriber)
	return ok
}

// subscribeRequest collects a handler's settings from the wrappers around its subscriber while
// Subscribe runs. It is stored in the context of Subscribe, and so also in the message contexts
// that derive from it.
type subscribeRequest struct {
	spec handlerSpec
	// done is set when the router's Subscribe call has returned. A handler may later call Subscribe
	// with its message's context, which still carries this request. That call must not change spec.
	done atomic.Bool
}

// substituteSource is a context value that makes [configuredSubscriber.Subscribe] call the subscribe field instead
// of the real subscriber. Messages from another source, such as the inbox, then pass through
// Watermill's subscriber decorator too, if [bypass] has left it in place.
type substituteSource struct {
	subscribe func(context.Context, string) (<-chan *message.Message, error)
	request   *subscribeRequest
}

type subscribeKey struct{}

func (c *configuredSubscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	switch v := ctx.Value(subscribeKey{}).(type) {
	case substituteSource:
		return v.subscribe(context.WithValue(ctx, subscribeKey{}, v.request), topic)
	case *subscribeRequest:
		if !v.done.Load() {
			c.apply(&v.spec)
		}
	}

	return c.Subscriber.Subscribe(ctx, topic)
}

// apply adds the wrapper's settings to spec, and records the wrapper as a layer of the subscriber.
func (c *configuredSubscriber) apply(spec *handlerSpec) {
	c.describe(spec)
	spec.subscribers = append(slices.Clip(spec.subscribers), c) // copies of spec must not share the new element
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

// subscriber returns the application's subscriber without the wrappers that carry the handler's
// settings, or nil if it is unknown.
func (s handlerSpec) subscriber() message.Subscriber {
	for _, layer := range s.subscribers {
		if c, ok := layer.(*configuredSubscriber); ok && !isConfigured(c.Subscriber) {
			return c.Subscriber
		}
	}
	return nil
}

// bypass takes apart Watermill's subscriber decorator, whose goroutine only adds the handler's name and
// topics to each message's context. It returns the subscriber inside, and a function that adds those values.
// The subscriber has a [configuredSubscriber] wrapper, which the router needs to inspect it and to deliver retries.
//
// If the decorator's unexported fields cannot be read, the decorator stays in place.
func bypass(decorated message.Subscriber) (_ message.Subscriber, addValues func(*message.Message)) {
	inner, transform := transport.Split(decorated)
	if inner == nil || transform == nil {
		return decorated, func(*message.Message) {}
	}
	if !isConfigured(inner) {
		inner = configure(inner, func(*handlerSpec) {})
	}

	sample := message.NewMessage("", nil)
	transform(sample)

	if !introspect.HasOnlyKeys(sample.Context(), delivery.IsRouterKey) { // a new value may differ between messages
		return inner, transform
	}

	values := delivery.RouterValuesOf(sample.Context())
	return inner, func(msg *message.Message) { msg.SetContext(values.AddTo(msg.Context())) }
}

// identify finds the name and topics of a handler that was added directly to the embedded Watermill
// router. It passes a probe message through the subscription, and reads them from its context.
func (s *subscription) identify() {
	probe := func(ctx context.Context, _ string) (<-chan *message.Message, error) {
		out := make(chan *message.Message, 1)
		out <- message.NewMessageWithContext(ctx, "", nil)
		close(out)
		return out, nil
	}

	spec := &s.request.spec
	spec.publisher = *s.router.startingPublisher.Load()

	probeCtx := context.WithValue(s.ctx, subscribeKey{}, substituteSource{subscribe: probe, request: s.request})
	in, err := s.subscriber.Subscribe(probeCtx, spec.topic)
	if err != nil {
		return
	}

	for msg := range in {
		s.addValues(msg)
		ctx := msg.Context()

		spec.name = message.HandlerNameFromCtx(ctx)
		spec.publishTopic = message.PublishTopicFromCtx(ctx)
		// A decorator can subscribe to another topic.
		spec.topic = cmp.Or(message.SubscribeTopicFromCtx(ctx), spec.topic)
		msg.Ack()
	}
}

// deferClose prevents Watermill from closing a publisher when its handler stops, because other
// handlers and the forwarder may still use the publisher. Run closes it at shutdown.
func (r *Router) deferClose(publisher message.Publisher) (message.Publisher, error) {
	r.startingPublisher.Store(&publisher)
	if isNoPublisher(publisher) {
		return nil, nil //nolint:nilnil // the handler has no publisher
	}
	return deferredPublisher{original: publisher, current: &publisher, router: r}, nil
}

func isNoPublisher(publisher message.Publisher) bool {
	_, none := publisher.(noPublisher)
	return none || publisher == nil
}

type deferredPublisher struct {
	original message.Publisher
	current  *message.Publisher // guardOutput can wrap it before the first message
	router   *Router
}

func (p deferredPublisher) Publish(topic string, messages ...*message.Message) error {
	return (*p.current).Publish(topic, messages...)
}

func (p deferredPublisher) Close() error {
	if introspect.IsNil(p.original) {
		return nil
	}
	p.router.mu.Lock()
	defer p.router.mu.Unlock()
	p.router.closePublishers = append(p.router.closePublishers, p.original.Close)
	return nil
}
