package router

import (
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/redelivered"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// ErrOutputWithoutOutbox is returned when a handler with an inbox returned messages while no
// outbox is in force: a crash between its commit and their publication would lose them.
var ErrOutputWithoutOutbox = middleware.ErrOutputWithoutOutbox

// arrange puts the middlewares in their order: the outer group outside the application's own
// middlewares, the inner group inside of them, next to the handler. An application's own retry can
// therefore never run inside the transaction, nor its own error swallowing inside the inbox. The
// router's own methods put the inner group around the handler's function; for handlers that are
// added to the embedded router a plugin adds it as the last middleware, when the router starts.
func (r *Router) arrange() error {
	outer, err := r.outer()
	if err != nil {
		return err
	}
	r.AddMiddleware(r.countAssembled)
	r.AddMiddleware(outer...)
	r.inner = chain(r.innermost())
	r.AddPlugin(func(embedded *message.Router) error {
		if !r.used.Load() {
			return errors.New("router: call Run on the router itself, not on the embedded Watermill router: it would skip the checks and the forwarder")
		}
		return nil
	})
	r.AddSubscriberDecorators(r.guard)
	r.AddPublisherDecorators(r.hold)
	return nil
}

// arrangeLast puts the inner group behind the middlewares of the application's own plugins: it belongs to the
// last plugin.
func (r *Router) arrangeLast(embedded *message.Router) error {
	embedded.AddMiddleware(when(func(b *binding) bool { return !b.arranged }, r.inner))
	return nil
}

// arrangeLate does so for a handler that was added to the embedded router while that runs. Watermill applies middlewares in
// the order in which they were added, so its own would lie inside of those of the start.
func (r *Router) arrangeLate(own *binding) {
	if own.arranged || !r.IsRunning() {
		return
	}
	own.arranged, own.over = true, make(chan struct{})
	// Handlers that have just been started read the list of middlewares, which AddMiddleware changes without a lock. One whose
	// subscription a decorator has refused never does.
	for end := time.Now().Add(time.Second); r.assembled.Load() < r.subscribed.Load(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			r.assembled.Store(r.subscribed.Load())
		}
	}
	around := when(func(b *binding) bool { return b == own }, r.inner)
	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		select {
		case <-own.over: // handlers that come later do without it
			return next
		default:
			return around(next)
		}
	})
}

// countAssembled is the first middleware, so the last one that Watermill puts around a handler.
func (r *Router) countAssembled(next message.HandlerFunc) message.HandlerFunc {
	r.assembled.Add(1)
	return next
}

// chain makes one middleware of several, the first one outermost.
func chain(all []message.HandlerMiddleware) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		for i := len(all) - 1; i >= 0; i-- {
			next = all[i](next)
		}
		return next
	}
}

// outer is what lies outside of the application's own middlewares. The order is that of [middleware.Chain], which says in its code what each
// layer does with an error; what an error means is in docs/how-it-works.md, "Failures, told apart". Only the router's own layers are explained here.
func (r *Router) outer() ([]message.HandlerMiddleware, error) {
	cfg := r.inboxConfig()
	chain := []message.HandlerMiddleware{
		// Rejects a message without a binding before any layer needs it, and grows the goroutine's stack.
		when(func(*binding) bool { return true }, growStackFirst),
		// Nacks the message in the way of its subscriber, if the error is not the message's fault.
		giveBack,
		// Nacks it although the handler has acknowledged it already.
		deferAck,
		middleware.Telemetry(cfg),
		middleware.Abandoned,
	}
	if r.cfg.Inbox != nil { // also for what the dead-letter topic does not take
		attempts := middleware.Attempts(r.cfg.Inbox, middleware.AttemptsConfig{InboxConfig: cfg, Retry: r.retryPolicy})
		chain = append(chain, when(func(b *binding) bool { return b.inbox }, attempts))
	}
	// Notes in the metadata of a message that could not be read how to read it again.
	chain = append(chain, markUnreadable)
	if r.cfg.DeadLetter.Topic != "" {
		deadLetter, err := middleware.DeadLetter(r.cfg.DeadLetter.Publisher, r.cfg.DeadLetter.Topic, cfg)
		if err != nil {
			return nil, err
		}
		chain = append(chain, deadLetter)
	}
	return append(chain,
		middleware.Interrupted,
		r.retries, // is middleware.Retry, with the settings of the subscriber
		middleware.ShortErrors,
		middleware.Recover,
		// Makes an error of a message that cannot be read.
		r.interceptUnreadable,
	), nil
}

// giveBack nacks a delivery that failed through no fault of the message, before Watermill does, which
// knows only one kind of failure.
func giveBack(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		if err != nil && inbox.Transient(err) {
			bindingFrom(msg.Context()).giveBack(msg)
		}
		return produced, err
	}
}

// innermost is what lies next to the handler and makes it take effect once: the layers of [middleware.Chain] behind the application's, or what
// stands in their place where messages share transactions or are leased.
func (r *Router) innermost() []message.HandlerMiddleware {
	chain := []message.HandlerMiddleware{r.seenFormerly, r.shared(r.transaction())}
	if r.cfg.Outbox != nil {
		chain = append(chain, when(func(b *binding) bool { return transactional(b) && b.batch == nil }, r.answer))
	}
	if !r.cfg.AcceptOutputLoss {
		chain = append(chain, when(func(b *binding) bool { return b.inbox && !b.outbox }, middleware.RefuseOutput))
	}
	return chain
}

// transaction gives a message its transaction, or its lease, and what belongs into that.
func (r *Router) transaction() []message.HandlerMiddleware {
	var chain []message.HandlerMiddleware
	if r.cfg.Inbox != nil {
		chain = append(chain, when(func(b *binding) bool { return b.inbox }, middleware.Seen(r.cfg.Inbox, r.inboxConfig(), isRedelivered)))
	}
	chain = append(chain, when(transactional, middleware.UnitOfWork(r.cfg.UnitOfWork, r.unitOfWorkConfig())))
	if r.cfg.Inbox != nil {
		chain = append(chain, r.leased()...)
		chain = append(chain, when(func(b *binding) bool { return b.inbox && transactional(b) }, middleware.Inbox(r.cfg.Inbox, r.inboxConfig())))
	}
	if r.cfg.Outbox != nil {
		chain = append(chain, when(func(b *binding) bool { return b.outbox && transactional(b) }, middleware.Outbox(r.cfg.Outbox)))
	}
	return chain
}

// isRedelivered asks what the configuration, or else the subscriber, says of a delivery.
func isRedelivered(msg *message.Message) bool {
	b := bindingFrom(msg.Context())
	switch {
	case b.cfg.Redelivered != nil:
		return b.cfg.Redelivered(msg)
	case b.redelivered != nil:
		return b.redelivered(msg)
	}
	return redelivered.Marked(msg)
}

func (r *Router) unitOfWorkConfig() middleware.UnitOfWorkConfig {
	return middleware.UnitOfWorkConfig{Closing: r.closing, Logger: r.logger, Joiner: r.joiner, Consumer: consumerOf}
}

func consumerOf(msg *message.Message) string {
	return delivery.Consumer(msg, bindingFrom(msg.Context()).consumer)
}

// inboxConfig reads the settings of the subscriber from the binding in the message's context.
func (r *Router) inboxConfig() middleware.InboxConfig {
	return middleware.InboxConfig{
		Consumer: consumerOf,
		MessageID: func(msg *message.Message) string {
			if f := bindingFrom(msg.Context()).cfg.MessageID; f != nil {
				return f(msg)
			}
			return msg.UUID
		},
		IdempotencyKey: func(msg *message.Message) (tenant, key string) {
			if f := bindingFrom(msg.Context()).cfg.IdempotencyKey; f != nil {
				return f(msg)
			}
			return "", ""
		},
		Logger:        r.logger,
		MeterProvider: r.cfg.MeterProvider,
	}
}

// errNoBinding is returned for a message whose context says nothing of its subscription.
var errNoBinding = errors.New("router: a middleware or decorator handed on a message without the context of the one that it got, as msg.Copy makes it; give it that context: copied.SetContext(msg.Context())")

// when applies a middleware to the subscriptions for which it is on.
func when(on func(*binding) bool, m message.HandlerMiddleware) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		applied := m(next)
		return func(msg *message.Message) ([]*message.Message, error) {
			b := bindingFrom(msg.Context())
			if b == nil {
				return nil, errNoBinding
			}
			if on(b) {
				return applied(msg)
			}
			return next(msg)
		}
	}
}

// hold keeps Watermill from closing a handler's publisher when that handler stops: others, and the
// forwarder's last messages, may still need it. Run closes it at the end.
func (r *Router) hold(publisher message.Publisher) (message.Publisher, error) {
	if _, none := publisher.(noPublisher); none || publisher == nil {
		return nil, nil //nolint:nilnil // a handler without a publisher stays one
	}
	return heldPublisher{publisher, r}, nil
}

type heldPublisher struct {
	message.Publisher
	router *Router
}

func (h heldPublisher) Close() error {
	h.router.mu.Lock()
	defer h.router.mu.Unlock()
	h.router.held = append(h.router.held, h.Publisher.Close)
	return nil
}
