package output

import (
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
)

// SetDelay sets the delay metadata of msg as a publisher from delay.NewPublisher does, but allows a
// message without a delay.
func SetDelay(cfg delay.PublisherConfig, topic string, msg *message.Message) error {
	cfg.AllowNoDelay = true
	publisher, err := delay.NewPublisher(discard{}, cfg)
	if err != nil {
		return err
	}
	return publisher.Publish(topic, msg)
}

type discard struct{}

func (discard) Publish(string, ...*message.Message) error { return nil }
func (discard) Close() error                              { return nil }

// Delay returns the metadata for the delay that delay.WithContext put in ctx, or nil.
func Delay(ctx context.Context) message.Metadata {
	// Only Watermill's publisher can read the context value. It fails only in a generator.
	probe := &message.Message{Metadata: message.Metadata{}}
	probe.SetContext(ctx)
	_ = SetDelay(delay.PublisherConfig{}, "", probe)
	if len(probe.Metadata) == 0 {
		return nil
	}
	return probe.Metadata
}

var zeroTime = time.Time{}.Format(time.RFC3339)

// CallDelay is like [Delay] for the context of a call that inserts messages. It ignores the zero Delay.
func CallDelay(ctx context.Context) message.Metadata {
	if metadata := Delay(ctx); metadata[delay.DelayedUntilKey] != zeroTime {
		return metadata
	}
	return nil
}

// WithoutDelay hides the delay in ctx from [CallDelay]. Use it to insert messages with a context that
// the application did not pass for them, such as that of the incoming message.
func WithoutDelay(ctx context.Context) context.Context {
	if CallDelay(ctx) == nil {
		return ctx
	}
	if c, ok := ctx.(*Context); ok {
		return &Context{Context: WithoutDelay(c.Context), Shared: c.Shared}
	}
	return delay.WithContext(ctx, delay.Delay{})
}
