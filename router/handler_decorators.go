package router

import (
	"fmt"
	"slices"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/unwrap"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// Watermill applies its publisher decorators to each handler's publisher, which the outbox bypasses. This file finds
// a decorator that the handler's messages therefore never pass.

// warnOfUnusedDecorator logs the result of unusedDecorator, which is a risk unless only metrics are lost.
func (h *handler) warnOfUnusedDecorator(decorated message.Publisher) {
	unused := h.unusedDecorator(decorated)
	if unused == nil {
		return
	}

	fields := h.logFields().Add(watermill.LogFields{"decorator": fmt.Sprintf("%T", unused)})
	if !mayChangeMessages(unused) {
		fields["detail"] = "The messages that this handler returns are inserted into the outbox, so Watermill's publisher metrics do not count them."
		fields["remedy"] = "Wrap Config.Publisher and the publisher of each route with the metrics builder's DecoratePublisher."
		logline.Advisory(logDecoratorUnused).Log(h.startupLogger(), fields)
		return
	}

	logDecoratorUnused.Log(h.startupLogger(), fields)
}

// unusedDecorator returns a decorator that wraps the handler's publisher, but is not known to wrap the publisher to
// which the outbox forwards the handler's messages. It returns nil if there is none. decorated is the handler's
// publisher with all decorators applied.
func (h *handler) unusedDecorator(decorated message.Publisher) message.Publisher {
	spec := h.plan.spec
	layers := unwrap.Layers(decorated)
	if !h.plan.storesOutput() || len(layers) == 0 {
		return nil
	}

	used := unwrap.Layers(routeOf(h.router.cfg.routes(), spec.publishTopic).publisher)
	decorators, reachesPublisher := spec.decoratorLayers(layers, used)

	// The layers end at a decorator whose publisher cannot be read. It hides the decorators that were added after it.
	if !reachesPublisher && len(decorators) < h.countDecorators() {
		return layers[len(layers)-1]
	}

	// For a handler of the embedded router, the router also applies the default delay of a decorator.
	if !spec.addedThroughRouter {
		decorators = withoutDelays(decorators)
	}

	return bypassedWrapper(decorators, used)
}

// decoratorLayers returns the decorators among layers, the layers of the handler's decorated publisher.
// reachesPublisher is true if the layers are known to continue to the handler's own publisher. used has the layers of
// the forwarder's publisher.
func (s handlerSpec) decoratorLayers(layers, used []message.Publisher) (decorators []message.Publisher, reachesPublisher bool) {
	// The publisher of an embedded router's handler is unknown, so its wrappers count as decorators.
	if !s.addedThroughRouter {
		innermost := layers[len(layers)-1]
		return layers[:len(layers)-1], reaches(used, innermost) || introspect.TransportName(innermost) != ""
	}

	own := slices.IndexFunc(layers, func(layer message.Publisher) bool {
		return isNoPublisher(layer) || introspect.Identical(layer, s.publisher)
	})
	if own < 0 {
		return layers, false
	}

	return layers[:own], true
}

// countDecorators returns the number of the application's publisher decorators, or a negative number if it is unknown.
func (h *handler) countDecorators() int {
	count, err := introspect.PublisherDecorators(embeddedRouter(h.router))
	logline.IfUnreadable(h.startupLogger(), err, "A publisher decorator may hide another, which the returned messages bypass.")

	return count - 1 // deferPublisherClose is the router's
}
