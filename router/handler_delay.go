package router

import (
	"fmt"
	"slices"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/output"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/unwrap"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// With an outbox, the publisher that was passed to AddHandler never sees the handler's messages. If it comes
// from Watermill's delay.NewPublisher, this file applies its default delay instead.

// delayConfig returns the configuration of a publisher from delay.NewPublisher, or false for any other publisher.
//
// The configuration is a private field, which a Watermill release can make unreadable. The result then has a
// default delay that returns an error. A message without its own delay thus fails, instead of being published
// early.
func delayConfig(publisher message.Publisher) (delay.PublisherConfig, bool) {
	cfg, found, err := introspect.DelayConfig[delay.PublisherConfig](publisher)
	if err != nil {
		cfg.DefaultDelayGenerator = func(delay.DefaultDelayGeneratorParams) (delay.Delay, error) {
			return delay.Delay{}, err
		}
		return cfg, true
	}

	return cfg, found
}

// warnOfUnreadableDelay logs a warning if the handler's publisher, or one that it wraps, comes from delay.NewPublisher
// and has a configuration that the library cannot read; see delayConfig.
func (h *handler) warnOfUnreadableDelay() {
	for _, layer := range unwrap.Layers(h.plan.spec.publisher) {
		_, _, err := introspect.DelayConfig[delay.PublisherConfig](layer)
		logline.IfUnreadable(h.startupLogger(), err,
			fmt.Sprintf("The default delay is unknown, so handler %q fails if it returns a message without a delay.", h.plan.spec.name))
	}
}

// delayOutput returns a middleware that applies the default delay of a handler's publisher to the
// returned messages, which the outbox receives instead of that publisher. It returns nil if the
// publisher has no default delay. If several of its wrappers have one, the outermost applies.
func delayOutput(publisher message.Publisher) message.HandlerMiddleware {
	for _, layer := range unwrap.Layers(publisher) {
		cfg, ok := delayConfig(layer)
		if ok && cfg.DefaultDelayGenerator != nil {
			return applyDefaultDelay(cfg)
		}
	}

	return nil
}

// applyDefaultDelay returns a middleware that sets the delays of the returned messages, as a publisher
// with cfg would.
func applyDefaultDelay(cfg delay.PublisherConfig) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			topic := message.PublishTopicFromCtx(msg.Context())
			incoming := output.DelayIn(msg.Metadata) // the handler may change msg and return it

			produced, err := next(msg)
			if err != nil {
				return produced, err
			}

			for _, out := range produced {
				if out == nil { // the outbox stage reports a nil message
					continue
				}

				// A delay that the handler has only copied from the incoming message must not hide the default. Any
				// other delay is the handler's choice, even one of 0.
				setDelay := output.SetDelay
				if output.DelayIn(out.Metadata) == incoming {
					setDelay = replaceCopiedDelay
				}

				if err := setDelay(cfg, topic, out); err != nil {
					return nil, fmt.Errorf("router: generate the delay of message %q: %w", out.UUID, err)
				}
			}

			return produced, nil
		}
	}
}

// replaceCopiedDelay is [output.SetDelay] for a message that has the delay of the incoming message, if any.
//
// A handler may be forwarding a message that is not due yet, so the default delay never makes it due sooner.
func replaceCopiedDelay(cfg delay.PublisherConfig, topic string, msg *message.Message) error {
	_, hasContextDelay := output.Delay(msg.Context())
	mayKeepCopy := output.HasPendingDelay(msg) && !hasContextDelay
	copiedMetadata := msg.Metadata
	copiedDueAt, _ := output.ParseDelay(msg)

	output.ClearDelay(msg)
	if err := output.SetDelay(cfg, topic, msg); err != nil {
		return err
	}

	if dueAt, _ := output.ParseDelay(msg); mayKeepCopy && dueAt.Before(copiedDueAt) {
		msg.Metadata = copiedMetadata
	}

	return nil
}

// withoutDelays returns the layers of a publisher that do not come from delay.NewPublisher.
//
// The router applies the default delay of a handler's publisher itself, so the outbox does not bypass those layers.
func withoutDelays(layers []message.Publisher) []message.Publisher {
	return slices.DeleteFunc(slices.Clone(layers), func(layer message.Publisher) bool {
		_, isDelay := delayConfig(layer)
		return isDelay
	})
}
