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

// This file attaches the pipeline to Watermill's router, which tells neither middlewares nor decorators which handler they serve.

// attach installs the outer stages and the decorators. The router's own methods put the inner stages around the handler's
// function. For handlers of the embedded router, wrapEmbedded and wrapLate add them as the last middleware.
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
			return errors.New("router: call Run on the router itself, not on the embedded Watermill router: it would skip the checks and the forwarder")
		}
		return nil
	})
	r.AddSubscriberDecorators(r.guard)
	r.AddPublisherDecorators(r.deferClose)
}

// perHandler returns a middleware that calls compose at the first message of each handler, and reuses the result.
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

// wrapEmbedded is the last plugin, so the inner stages follow the middlewares of the application's plugins.
func wrapEmbedded(embedded *message.Router) error {
	embedded.AddMiddleware(innerStages(func(h *handler) bool { return !h.plan.spec.wrapped && !h.late }))
	return nil
}

// wrapLate adds the inner stages of a handler that was added to the running embedded router.
// That handler's own middlewares come after the one of wrapEmbedded, and would run inside the transaction.
func (r *Router) wrapLate(own *handler) {
	own.late = true
	// Starting handlers read the list of middlewares, which AddMiddleware changes without a lock.
	// The wait is limited, because a handler whose subscription a decorator has rejected never starts.
	for end := time.Now().Add(time.Second); r.assembled.Load() < r.subscribed.Load(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			r.assembled.Store(r.subscribed.Load())
		}
	}
	stopped := own.stopped // Watermill keeps the middleware, which must not keep the handler
	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		if isClosed(stopped) {
			return next
		}
		return innerStages(func(h *handler) bool { return h.stopped == stopped })(next)
	})
}

// configured is a subscriber that describes its handler. Watermill passes only its own wrapper to the router's decorator,
// so the decorator puts a request into the context of Subscribe, and each configured layer fills in its part.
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

// subscribeRequest travels in the context of Subscribe, and in the message contexts that derive from it.
type subscribeRequest struct {
	spec handlerSpec
	done atomic.Bool // spec is complete; a later Subscribe comes from a handler that uses its message's context
}

// substitute replaces a request for one call. Its subscriber is used instead of the handler's, so that its messages
// pass Watermill's decorator and get the handler's name and topics.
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

// subscriber returns the application's subscriber without the configured layers, or nil if it is unknown.
func (s handlerSpec) subscriber() message.Subscriber {
	for _, layer := range s.subscribers {
		if c, ok := layer.(*configured); ok && !isConfigured(c.Subscriber) {
			return c.Subscriber
		}
	}
	return nil
}

// expose rebuilds Watermill's decorator around a configured subscriber, for a handler of the embedded router that has none.
// If this version of Watermill does not allow that, it returns the decorator unchanged.
func expose(decorated message.Subscriber) message.Subscriber {
	if inner, transform := transport.Split(decorated); inner != nil && transform != nil && !isConfigured(inner) {
		decorated, _ = message.MessageTransformSubscriberDecorator(transform)(configure(inner, func(*handlerSpec) {})) // never fails
	}
	return decorated
}

// identify completes the spec of a handler of the embedded router. It sends a probe message through Watermill's decorator.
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
		spec.topic = cmp.Or(message.SubscribeTopicFromCtx(ctx), spec.topic) // a decorator can subscribe to another topic
		msg.Ack()
	}
}

// deferClose keeps Watermill from closing a publisher when its handler stops, because other handlers and the forwarder
// may still use it. Run closes it at the end.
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
