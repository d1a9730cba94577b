package router

import (
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// This file installs the router's middlewares and decorators in Watermill's router. Watermill does
// not tell a middleware or decorator which handler it is applied to, so each has to discover that.

// installInWatermill installs the subscriber and publisher decorators, and the outer stages: the middlewares
// that run outside the application's middlewares, such as telemetry and retries. It also adds a plugin that fails
// startup if the application bypasses [Router.Run].
//
// The inner stages (transaction, inbox and outbox) run inside the application's middlewares and are
// installed elsewhere. AddHandler and similar methods wrap the handler's function in them. For
// handlers added directly to the embedded Watermill router, addInnerStagesToEmbedded and addInnerStagesLate add them.
func (r *Router) installInWatermill() {
	outer := perHandler(func(h *handler, next message.HandlerFunc) message.HandlerFunc {
		return markLogged(pipeline.Wrap(h.warnOfFailures(next), h.stages.Outer()))
	})
	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		// Watermill calls this function once for each handler that starts, while it wraps the handler in the list of
		// middlewares. It goes through that list backward, and this middleware is the first, so the handler has now
		// finished reading the list. r.assembledHandlers counts such handlers, because addInnerStagesLate must not
		// change the list while a handler reads it.
		r.assembledHandlers.Add(1)
		return outer(next)
	})

	// Watermill runs its plugins at the start of its Run. This router's Run sets r.runOrCloseCalled before that, so a
	// false value shows that the application has called the embedded router's Run directly.
	r.AddPlugin(func(*message.Router) error {
		if !r.runOrCloseCalled.Load() {
			return errors.New("router: Run was called on the embedded Watermill router, which skips the startup checks and the forwarder; call Run on the router that router.New returned")
		}
		return nil
	})

	r.AddSubscriberDecorators(r.guard)
	r.AddPublisherDecorators(r.deferPublisherClose)
}

// markLogged keeps Watermill from logging a failed delivery a second time. Watermill logs every error of a handler,
// so markLogged marks an error that a stage has already logged. The router's logger then lowers Watermill's line to
// debug level.
func markLogged(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		// The context is read first, because a middleware in next can replace it.
		ctx := msg.Context()
		produced, err := next(msg)
		if err == nil {
			return produced, nil
		}

		if d := delivery.FromContext(ctx); d != nil && d.FailureLogged.Load() {
			err = logline.MarkLogged(err)
		}

		return produced, err
	}
}

// perHandler returns a middleware that calls compose at the first message of each handler, and
// reuses the result.
//
// The stages depend on the handler's settings, but Watermill does not say to which handler it applies a middleware.
// Only a message's context shows that. If a subscriber decorator has replaced the context, the delivery fails.
func perHandler(compose func(h *handler, next message.HandlerFunc) message.HandlerFunc) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			h := handlerIn(msg.Context())
			if h == nil {
				return nil, pipeline.ErrContextLost
			}

			// A handler can have several middlewares from perHandler, so h.composedMiddlewares caches one result for
			// each. Functions are not comparable, so the key is the address of next, which is unique to this use of the
			// middleware.
			composed, ok := h.composedMiddlewares.Load(&next)
			if !ok {
				composed, _ = h.composedMiddlewares.LoadOrStore(&next, compose(h, next))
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
		return h.wrapInInnerStages(next)
	})
}

// addInnerStagesToEmbedded is a Watermill plugin that adds the transaction, inbox and outbox middlewares to handlers
// that were added directly to the embedded Watermill router. It is the last plugin, so middlewares that the
// application's plugins add run outside the transaction. It skips the handlers that get those stages elsewhere: from
// Router.AddHandler, or from addInnerStagesLate.
func addInnerStagesToEmbedded(embedded *message.Router) error {
	embedded.AddMiddleware(innerStages(func(h *handler) bool { return !h.plan.spec.addedThroughRouter && !h.addedLate }))
	return nil
}

// addInnerStagesLate adds the transaction, inbox and outbox middlewares to a handler that was added directly
// to the embedded Watermill router after startup. Watermill runs later middlewares inside earlier
// ones, so adding these last keeps the handler's own middlewares outside the transaction.
func (r *Router) addInnerStagesLate(lateHandler *handler) {
	lateHandler.addedLate = true // keeps the middleware of addInnerStagesToEmbedded from adding the stages too

	// AddMiddleware changes the list of middlewares without a lock, so no other handler may be reading that list. A
	// handler first subscribes, which increments r.subscribedHandlers. It then reads the list in another goroutine,
	// which increments r.assembledHandlers. Wait until the counts are equal; lateHandler is not counted yet. The wait
	// has a timeout, because a handler never reads the list if a decorator has rejected its subscription.
	deadline := time.Now().Add(time.Second)
	for r.assembledHandlers.Load() < r.subscribedHandlers.Load() {
		if time.Now().After(deadline) {
			r.assembledHandlers.Store(r.subscribedHandlers.Load()) // later calls must not wait for the same handler
		}
		time.Sleep(time.Millisecond)
	}

	// Watermill applies the new middleware to every handler that starts from now on, and never removes it. The
	// middleware therefore recognizes lateHandler by its stopped channel, which is unique to that handler. Capturing
	// lateHandler itself would keep it from being garbage collected after it stops.
	stopped := lateHandler.stopped
	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		if isClosed(stopped) {
			return next
		}
		return innerStages(func(h *handler) bool { return h.stopped == stopped })(next)
	})
}
