package router

import (
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/unwrap"
)

// This file decides whether a handler uses the inbox and the outbox. By default, a broker's handler uses both. A
// GoChannel often carries local notifications, which every replica must handle and which may have no IDs, so its
// handler uses a store only if its setup depends on one.

// chooseInbox reports whether the handler uses the inbox, and why.
func (p *plan) chooseInbox(cfg Config) (on bool, reason string) {
	own := &p.spec.cfg

	switch {
	case cfg.Inbox == nil:
		return false, "Config.Inbox is nil"
	case own.EnableInbox != Auto:
		return own.EnableInbox == On, "SubscriberConfig.EnableInbox"
	case cfg.EnableInbox != Auto:
		return cfg.EnableInbox == On, "Config.EnableInbox"
	case !p.transport.InProcess:
		return true, "the default for brokers"
	case p.spec.receivesForwarded(cfg): // a forwarder repeats messages after a crash
		return true, "the router forwards the topic to this GoChannel"
	case own.MessageID != nil && !p.spec.hasRequeuerID:
		return true, "SubscriberConfig.MessageID"
	case own.IdempotencyKey != nil:
		return true, "SubscriberConfig.IdempotencyKey"
	case own.OnDead != nil:
		return true, "SubscriberConfig.OnDead"
	}

	return false, "GoChannel is not durable"
}

// chooseOutbox reports whether the handler uses the outbox, and why. p.hasInbox must be set.
func (p *plan) chooseOutbox(cfg Config) (on bool, reason string) {
	own := &p.spec.cfg
	hasTopic := p.spec.publishTopic != ""

	switch {
	case cfg.Outbox == nil:
		return false, "Config.Outbox is nil"
	case own.EnableOutbox != Auto:
		return own.EnableOutbox == On, "SubscriberConfig.EnableOutbox"
	case cfg.EnableOutbox != Auto:
		return cfg.EnableOutbox == On, "Config.EnableOutbox"
	case !p.transport.InProcess:
		return true, "the default for brokers"
	case hasTopic && p.hasInbox: // a skipped duplicate could not publish the messages again
		return true, "the handler has a publish topic and an inbox"
	case hasTopic && p.spec.lacksPublisher():
		return true, "the handler has a publish topic and no publisher"
	}

	return false, "GoChannel is not durable"
}

// receivesForwarded reports whether the router forwards the handler's topic to the very object that is the handler's
// subscriber. Either can be inside wrappers.
func (s handlerSpec) receivesForwarded(cfg Config) bool {
	publishers := unwrap.Layers(routeOf(cfg.routes(), s.topic).publisher)

	return slices.ContainsFunc(unwrap.Layers(s.subscriber()), func(subscriber message.Subscriber) bool {
		return slices.ContainsFunc(publishers, func(p message.Publisher) bool { return introspect.Identical(p, subscriber) })
	})
}
