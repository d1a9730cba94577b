package router

import (
	"fmt"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/output"
)

// delayConfig returns the configuration of a publisher from delay.NewPublisher.
func delayConfig(publisher message.Publisher) (delay.PublisherConfig, bool) {
	return introspect.Wrapped[delay.PublisherConfig](publisher)
}

// delayOutput returns a middleware that applies the default delay of a handler's publisher to the
// returned messages, which the outbox receives instead of that publisher. It returns nil if the
// publisher has no default delay.
func delayOutput(publisher message.Publisher) message.HandlerMiddleware {
	for _, layer := range publisherLayers(publisher) {
		cfg, ok := delayConfig(layer)
		if !ok || cfg.DefaultDelayGenerator == nil {
			continue
		}
		return func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				topic := message.PublishTopicFromCtx(msg.Context())
				produced, err := next(msg)
				if err != nil {
					return produced, err
				}
				for _, out := range produced {
					if out == nil { // the outbox reports it
						continue
					}
					if err := output.SetDelay(cfg, topic, out); err != nil {
						return nil, fmt.Errorf("router: generate the delay of message %q: %w", out.UUID, err)
					}
				}
				return produced, nil
			}
		}
	}
	return nil
}

// leadingDelays returns the number of publishers from delay.NewPublisher at the start of layers.
func leadingDelays(layers []message.Publisher) (n int) {
	for _, layer := range layers {
		if _, ok := delayConfig(layer); !ok {
			break
		}
		n++
	}
	return n
}
