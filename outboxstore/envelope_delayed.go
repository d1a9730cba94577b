package outboxstore

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/output"
)

// Metadata keys of Watermill's delay package: the due time, with one-second precision, and the
// duration of the delay.
const (
	delayedUntil = delay.DelayedUntilKey
	delayedFor   = delay.DelayedForKey
)

// withDelays returns the envelopes with each message's delay in its metadata, where dueAt reads it.
// ctx is the context that the application passed with them. withDelays does not modify its arguments.
func withDelays(ctx context.Context, envelopes []Envelope) []Envelope {
	envelopes, fallback := slices.Clone(envelopes), output.CallDelay(ctx)
	for i, e := range envelopes {
		if e.Message == nil {
			continue
		}
		// A message that is published again has the due time of the row from which it was delivered.
		row, _ := delivery.RowOptionsOf(e.Message).Envelope.(Envelope)
		if !e.DueAt.IsZero() && !e.DueAt.Equal(row.DueAt) {
			continue
		}
		if missing := missingDelay(e.Message, fallback); missing != nil {
			e = e.copy()
			maps.Copy(e.Message.Metadata, missing)
		}
		if !delayed(e.Message).IsZero() {
			e.DueAt = time.Time{}
		}
		envelopes[i] = e
	}
	return envelopes
}

// missingDelay returns the delay metadata to add to msg, or nil. As in delay.NewPublisher, a duration
// in the metadata takes precedence over the message's context.
func missingDelay(msg *message.Message, fallback message.Metadata) message.Metadata {
	if text := msg.Metadata[delayedFor]; text != "" {
		d, err := time.ParseDuration(text)
		if _, hasUntil := msg.Metadata[delayedUntil]; hasUntil || err != nil {
			return nil
		}
		// Without a due time, each outbox that the message passes through would delay it again.
		return message.Metadata{delayedUntil: time.Now().Add(d).UTC().Format(time.RFC3339)}
	}
	if own := output.Delay(msg.Context()); own != nil {
		return own
	}
	return fallback
}

// dueAt returns DueAt if it is set, and otherwise the due time set by Watermill's delay package.
//
// The delay metadata is published with the message. By then its time has passed, so neither a
// Pub/Sub that supports delays nor this outbox delays the message a second time.
func (e *Envelope) dueAt() time.Time {
	if !e.DueAt.IsZero() || e.Message == nil {
		return e.DueAt
	}
	return delayed(e.Message)
}

func delayed(msg *message.Message) time.Time {
	text, said := msg.Metadata[delayedUntil]
	if !said {
		return time.Time{}
	}
	until, err := time.Parse(time.RFC3339, text)
	now := time.Now()
	if err != nil || until.Year() > 9999 || !until.Add(time.Second).After(now) {
		return time.Time{}
	}
	// Recover sub-second precision.
	if pause, err := time.ParseDuration(msg.Metadata[delayedFor]); err == nil {
		if exact := now.Add(pause); exact.After(until) && exact.Before(until.Add(time.Second)) {
			return exact
		}
	}
	return until
}
