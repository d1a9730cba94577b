package outboxstore

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// Metadata keys that the forwarder adds to a published message. A key is added only if the
// corresponding envelope field is set. It never overwrites an entry that the producer set.
const (
	// MetadataContentType is the key for [Envelope.ContentType].
	MetadataContentType = "watermill-inbox-content-type"
	// MetadataSource is the key for [Envelope.Source].
	MetadataSource = "watermill-inbox-source"
	// MetadataOccurredAt is the key for [Envelope.OccurredAt], formatted as time.RFC3339Nano in
	// UTC.
	MetadataOccurredAt = "watermill-inbox-occurred-at"
)

// outgoing builds the message to pass to the publisher. It returns a new copy on each call, because
// publishers may modify the message. The message's context carries the envelope for [FromMessage].
func outgoing(ctx context.Context, e Envelope) *message.Message {
	m := message.NewMessage(e.Message.UUID, slices.Clone(e.Message.Payload))
	m.Metadata = maps.Clone(e.Message.Metadata)
	m.SetContext(ctx)
	say := func(key, text string) {
		if _, own := m.Metadata[key]; text != "" && !own {
			m.Metadata[key] = text
		}
	}
	say(MetadataContentType, e.ContentType)
	say(MetadataSource, e.Source)
	if !e.OccurredAt.IsZero() {
		say(MetadataOccurredAt, e.OccurredAt.UTC().Format(time.RFC3339Nano))
	}
	delivery.SetRowOptions(m, e.options(false))
	return m
}

// publish passes one row to the publisher. The message's context is canceled if the call exceeds
// PublishTimeout, or if ctx is canceled during the call, which happens when the graceful shutdown
// times out.
//
// The context is not canceled when the publisher returns, because an in-process broker may pass it
// to a handler.
func (f *Forwarder) publish(ctx context.Context, c Claimed) (err error) {
	own, cancel := context.WithCancel(context.WithoutCancel(ctx))
	timer := time.AfterFunc(f.cfg.PublishTimeout, cancel)
	defer timer.Stop()
	defer context.AfterFunc(ctx, cancel)()
	own, end := f.span(own, c)
	outcome := outcomePanic // overwritten if the publisher returns
	defer func() { end(outcome, err) }()
	err = f.applyClassify(ctx, c, f.deliver(own, outgoing(own, c.Envelope), c))
	outcome = "published"
	if err != nil {
		outcome = "failed"
	}
	return err
}
