package router

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// This file keeps the handlers' publishers open until the router shuts down.

// deferPublisherClose is the router's publisher decorator. It prevents Watermill from closing a publisher when its
// handler stops, because other handlers and the forwarder may still use the publisher. Run closes it at
// shutdown.
//
// It also stores the address of the publisher in r.startingPublisher. Watermill does not tell a decorator which
// handler it is applied to, but it decorates a handler's publisher just before it subscribes that handler. The
// subscription finds its publisher there, and [handler.detectUnpublishableOutput] can replace the publisher through
// that address.
func (r *Router) deferPublisherClose(publisher message.Publisher) (message.Publisher, error) {
	r.startingPublisher.Store(&publisher)

	// Watermill treats a nil publisher as none, and then neither publishes to it nor closes it.
	if isNoPublisher(publisher) {
		return nil, nil //nolint:nilnil // the handler has no publisher
	}
	return deferredPublisher{original: publisher, current: &publisher, router: r}, nil
}

// deferredPublisher is a handler's publisher whose Close only tells the router to close it at shutdown.
type deferredPublisher struct {
	original message.Publisher  // the publisher to close at shutdown
	current  *message.Publisher // original, unless detectUnpublishableOutput has replaced it
	router   *Router
}

func (p deferredPublisher) Publish(topic string, messages ...*message.Message) error {
	return (*p.current).Publish(topic, messages...)
}

// Close leaves the publisher open, and adds it to those that Run closes at shutdown. It skips a nil pointer, whose
// Close could panic.
func (p deferredPublisher) Close() error {
	if introspect.IsNil(p.original) {
		return nil
	}

	p.router.mu.Lock()
	defer p.router.mu.Unlock()

	p.router.closePublishers = append(p.router.closePublishers, p.original.Close)
	return nil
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

// isNoPublisher reports whether publisher is nil or the [noPublisher] placeholder. It does not unwrap publisher, so it
// returns false for a placeholder that a decorator has wrapped.
func isNoPublisher(publisher message.Publisher) bool {
	_, none := publisher.(noPublisher)
	return none || publisher == nil
}
