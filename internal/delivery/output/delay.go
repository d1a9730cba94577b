package output

import (
	"cmp"
	"context"
	"maps"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// Watermill's delay.WithContext puts a delay in a context, and only its delay publisher turns that into metadata.
// Messages that go to the outbox do not pass that publisher, so this file reads, applies and hides such delays.

// SetDelay sets the delay metadata of msg as a publisher from delay.NewPublisher does. Unlike that publisher, it allows
// a message without a delay, and lets the context's delay replace one that has passed or was copied.
func SetDelay(cfg delay.PublisherConfig, topic string, msg *message.Message) error {
	ctx := msg.Context()
	if _, hasContextDelay := Delay(ctx); hasContextDelay && !OverridesContextDelay(ctx, msg) {
		ClearDelay(msg)
	}
	return runDelayPublisher(cfg, topic, msg)
}

// runDelayPublisher passes msg through a publisher from delay.NewPublisher, without sending it.
func runDelayPublisher(cfg delay.PublisherConfig, topic string, msg *message.Message) error {
	cfg.AllowNoDelay = true
	publisher, err := delay.NewPublisher(discardPublisher{}, cfg)
	if err != nil {
		return err
	}

	return publisher.Publish(topic, msg)
}

// ClearDelay removes the delay from the metadata of msg. It copies the metadata first, because the message may share it
// with the incoming message.
func ClearDelay(msg *message.Message) {
	if msg.Metadata[delay.DelayedForKey] == "" {
		return
	}

	msg.Metadata = maps.Clone(msg.Metadata)
	delete(msg.Metadata, delay.DelayedForKey)
	delete(msg.Metadata, delay.DelayedUntilKey)
}

// A MetadataDelay is the text of a delay in a message's metadata. Equal values indicate a copy.
type MetadataDelay struct{ until, duration string }

// DelayIn returns the delay in metadata, or the zero value if there is none.
func DelayIn(metadata message.Metadata) MetadataDelay {
	return MetadataDelay{until: metadata[delay.DelayedUntilKey], duration: metadata[delay.DelayedForKey]}
}

// OverridesContextDelay reports whether the metadata of msg has a delay that takes precedence over a context's delay.
// ctx is the context that was passed with msg.
//
// A handler often copies the incoming metadata to its next message, including the delay with which the incoming message
// arrived. Such a delay does not take precedence, and neither does one that has passed. The copy need not have passed,
// because clocks differ, and not every broker honors a delay.
func OverridesContextDelay(ctx context.Context, msg *message.Message) bool {
	if !HasPendingDelay(msg) {
		return false
	}

	d := cmp.Or(delivery.FromContext(msg.Context()), delivery.FromContext(ctx))
	isCopied := d != nil && DelayIn(msg.Metadata) == DelayIn(d.Original.Metadata)
	return !isCopied
}

// HasPendingDelay reports whether the metadata of msg has a delay that has not passed. A malformed delay counts as
// pending, so that validation rejects it.
func HasPendingDelay(msg *message.Message) bool {
	if msg.Metadata[delay.DelayedForKey] == "" {
		return false
	}

	until, valid := ParseDelay(msg)
	hasDueTime := valid && msg.Metadata[delay.DelayedUntilKey] != ""
	hasPassed := hasDueTime && !until.After(time.Now())
	return !hasPassed
}

// ParseDelay returns the due time in the metadata of msg, or the zero time if there is none.
//
// valid is false if the text is not an RFC 3339 time, or if its year is above 9999, the limit for all stored times.
func ParseDelay(msg *message.Message) (until time.Time, valid bool) {
	text := strings.TrimSpace(msg.Metadata[delay.DelayedUntilKey])
	if text == "" {
		return time.Time{}, true
	}

	// Unlike time.Parse, RFC 3339 allows lowercase letters and a space before the time.
	normalized := strings.Replace(strings.ToUpper(text), " ", "T", 1)
	until, err := time.Parse(time.RFC3339, normalized)
	if err != nil {
		return time.Time{}, false
	}

	if until.UTC().Year() > 9999 {
		return time.Time{}, false
	}

	return until, true
}

// discardPublisher lets Watermill's delay publisher set the metadata without sending the message.
type discardPublisher struct{}

func (discardPublisher) Publish(string, ...*message.Message) error { return nil }
func (discardPublisher) Close() error                              { return nil }

// delayKey is the context key of delay.WithContext, which Watermill does not export. To learn it, one message with a
// delay passes through Watermill's publisher at startup, and its context records the key that is read. [Delay] can then
// read a delay directly, whereas calling that publisher for every message would allocate.
var delayKey = func() any {
	var foundKey any
	withDelay := delay.WithContext(context.Background(), delay.Delay{})
	recorder := ctxvalue.WithLookup(withDelay, func(parent context.Context, key any) any {
		value := parent.Value(key)
		if value != nil {
			foundKey = key
		}
		return value
	})

	const anyUUID = ""
	const anyTopic = ""
	emptyMessage := message.NewMessageWithContext(recorder, anyUUID, message.Payload(nil))
	_ = runDelayPublisher(delay.PublisherConfig{}, anyTopic, emptyMessage) // only a delay generator can fail, and none is set
	return foundKey
}()

// Delay returns the delay that delay.WithContext put in ctx.
func Delay(ctx context.Context) (delay.Delay, bool) {
	d, ok := ctx.Value(delayKey).(delay.Delay)
	return d, ok
}

// WithoutDelay hides the delay in ctx. The library uses it when it inserts a handler's messages with the context of the
// incoming message. A delay in that context was not meant for them.
func WithoutDelay(ctx context.Context) context.Context {
	if _, ok := Delay(ctx); !ok {
		return ctx
	}

	// A publish may be buffered only if its context is a *Context itself, not a context derived from one. Hide the
	// delay inside a new *Context, so that the result still permits that.
	if c, ok := ctx.(*Context); ok {
		return &Context{Context: WithoutDelay(c.Context), Shared: c.Shared}
	}

	return context.WithValue(ctx, delayKey, nil)
}
