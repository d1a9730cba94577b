package router

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
)

// This file attaches the pipeline to Watermill's router. Middlewares and decorators have to
// discover which handler they serve, because Watermill does not pass that information.

// attach installs the outer stages and the decorators. The inner stages are installed elsewhere:
// AddHandler and similar methods wrap the handler's function in them, and wrapEmbedded and wrapLate
// add them as the last middleware for handlers of the embedded router.
func (r *Router) attach() {
	outer := perHandler(func(h *handler, next message.HandlerFunc) message.HandlerFunc {
		return pipeline.Wrap(next, h.stages.Outer())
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

// perHandler returns a middleware that calls compose at the first message of each handler, and
// reuses the result.
func perHandler(compose func(h *handler, next message.HandlerFunc) message.HandlerFunc) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			h, ok := delivery.RouteIn(msg.Context()).Handler.(*handler)
			if !ok {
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

// innerStages returns a middleware that applies the inner stages to the selected handlers.
func innerStages(selected func(*handler) bool) message.HandlerMiddleware {
	return perHandler(func(h *handler, next message.HandlerFunc) message.HandlerFunc {
		if !selected(h) {
			return next
		}
		return pipeline.Wrap(next, h.stages.Inner())
	})
}

// wrapEmbedded is a plugin that adds the inner stages for handlers of the embedded router. It runs
// last, so that these stages come after any middlewares that the application's plugins add.
func wrapEmbedded(embedded *message.Router) error {
	embedded.AddMiddleware(innerStages(func(h *handler) bool { return !h.plan.spec.wrapped && !h.late }))
	return nil
}

// wrapLate adds the inner stages for a handler that was added to the running embedded router. The
// middleware of wrapEmbedded cannot be used: the handler's own middlewares come after it, so they
// would run inside the transaction.
func (r *Router) wrapLate(own *handler) {
	own.late = true
	// Wait for handlers that are starting: they read the list of middlewares, which AddMiddleware
	// changes without a lock. The wait has a timeout, because a handler never starts if a decorator
	// has rejected its subscription.
	for end := time.Now().Add(time.Second); r.assembled.Load() < r.subscribed.Load(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			r.assembled.Store(r.subscribed.Load())
		}
	}
	// Watermill retains the middleware, so it must not reference the handler.
	stopped := own.stopped
	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		if isClosed(stopped) {
			return next
		}
		return innerStages(func(h *handler) bool { return h.stopped == stopped })(next)
	})
}

// configured is a subscriber wrapper that carries a handler's settings. The router's decorator
// cannot access it directly, because Watermill wraps it first. The decorator therefore puts a
// subscribeRequest into the context of Subscribe, and each configured layer fills in its part.
type configured struct {
	transport.Wrapper
	describe func(*handlerSpec)
}

func configure(s message.Subscriber, describe func(*handlerSpec)) *configured {
	return &configured{transport.Wrapper{Subscriber: s}, describe}
}

func isConfigured(s message.Subscriber) bool {
	_, ok := s.(*configured)
	return ok
}

// subscribeRequest collects the spec of a handler. It is stored in the context of Subscribe, and so
// also in the message contexts that derive from it.
type subscribeRequest struct {
	spec handlerSpec
	// done is set when spec is complete. A later Subscribe comes from a handler that uses its
	// message's context, and must not change spec.
	done atomic.Bool
}

// substitute replaces the subscribeRequest for one Subscribe call. The configured layer then calls
// subscribe instead of the handler's subscriber. The resulting messages still pass through
// Watermill's decorator, which adds the handler's name and topics to their contexts.
type substitute struct {
	subscribe func(context.Context, string) (<-chan *message.Message, error)
	request   *subscribeRequest
}

type subscribeKey struct{}

func (c *configured) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	switch v := ctx.Value(subscribeKey{}).(type) {
	case substitute:
		return v.subscribe(context.WithValue(ctx, subscribeKey{}, v.request), topic)
	case *subscribeRequest:
		if !v.done.Load() {
			c.apply(&v.spec)
		}
	}
	return c.Subscriber.Subscribe(ctx, topic)
}

func (c *configured) apply(spec *handlerSpec) {
	c.describe(spec)
	spec.subscribers = append(slices.Clip(spec.subscribers), c)
}

// subscriber returns the application's subscriber without the configured layers, or nil if it is
// unknown.
func (s handlerSpec) subscriber() message.Subscriber {
	for _, layer := range s.subscribers {
		if c, ok := layer.(*configured); ok && !isConfigured(c.Subscriber) {
			return c.Subscriber
		}
	}
	return nil
}

// expose rebuilds Watermill's decorator with a configured layer inside it, for handlers of the
// embedded router that have no such layer. If this version of Watermill does not allow that, expose
// returns the decorator unchanged.
func expose(decorated message.Subscriber) message.Subscriber {
	if inner, transform := transport.Split(decorated); inner != nil && transform != nil && !isConfigured(inner) {
		// This decorator never returns an error.
		decorated, _ = message.MessageTransformSubscriberDecorator(transform)(configure(inner, func(*handlerSpec) {}))
	}
	return decorated
}

// identify finds the name and topics of a handler of the embedded router, by sending a probe
// message through Watermill's decorator.
func (s *subscription) identify() {
	probe := func(ctx context.Context, _ string) (<-chan *message.Message, error) {
		out := make(chan *message.Message, 1)
		out <- message.NewMessageWithContext(ctx, "", nil)
		close(out)
		return out, nil
	}
	spec := &s.request.spec
	in, err := s.subscriber.Subscribe(context.WithValue(s.ctx, subscribeKey{}, substitute{probe, s.request}), spec.topic)
	if err != nil {
		return
	}
	for msg := range in {
		ctx := msg.Context()
		spec.name, spec.publishTopic = message.HandlerNameFromCtx(ctx), message.PublishTopicFromCtx(ctx)
		// A decorator can subscribe to another topic.
		spec.topic = cmp.Or(message.SubscribeTopicFromCtx(ctx), spec.topic)
		msg.Ack()
	}
}

// deferClose prevents Watermill from closing a publisher when its handler stops, because other
// handlers and the forwarder may still use the publisher. Run closes it at shutdown.
func (r *Router) deferClose(publisher message.Publisher) (message.Publisher, error) {
	if _, none := publisher.(noPublisher); none || publisher == nil {
		return nil, nil //nolint:nilnil // the handler has no publisher
	}
	return deferredPublisher{publisher, r}, nil
}

type deferredPublisher struct {
	message.Publisher
	router *Router
}

func (p deferredPublisher) Close() error {
	p.router.mu.Lock()
	defer p.router.mu.Unlock()
	p.router.closePublishers = append(p.router.closePublishers, p.Publisher.Close)
	return nil
}
