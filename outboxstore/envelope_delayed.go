package outboxstore

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/output"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
)

// This file schedules messages that were delayed with Watermill's delay package, whose delay is in a
// context or in the message's metadata.

// Metadata keys of Watermill's delay package: the due time, with one-second precision, and the
// duration of the delay.
const (
	delayedUntilKey = delay.DelayedUntilKey
	delayedForKey   = delay.DelayedForKey
)

// withDelays returns the envelopes with each message's delay in its metadata, where effectiveDueAt reads it.
// ctx is the context that the application passed with them. withDelays does not modify its arguments.
func withDelays(ctx context.Context, envelopes []Envelope) []Envelope {
	cloned := false
	for i := range envelopes {
		e, changed := envelopes[i].withDelay(ctx)
		if !changed {
			continue
		}

		if !cloned {
			envelopes = slices.Clone(envelopes)
			cloned = true
		}

		envelopes[i] = e
	}

	return envelopes
}

// withDelay returns e with a delay from the message's context, or else from ctx, in its metadata. It copies the
// message before it changes the metadata.
//
// A DueAt that the application has set takes precedence over any delay. DueAt can also be inherited: a message that
// was delivered from a stored row carries that row's due time, which has passed. If such a message is published again
// with a delay, withDelay clears DueAt, which would otherwise hide the delay.
func (e Envelope) withDelay(ctx context.Context) (_ Envelope, changed bool) {
	if e.Message == nil {
		return e, false
	}

	if explicitDueAt := !e.DueAt.IsZero() && !e.inheritsDueAt(); explicitDueAt {
		return e, false
	}

	// output.Delay reads the delay that delay.WithContext has put into a context.
	d, ok := output.Delay(e.Message.Context())
	if !ok {
		d, _ = output.Delay(ctx)
	}

	// delay.Message writes the delay into the metadata. As in delay.NewPublisher, a delay that is already in the
	// metadata takes precedence over the context, unless it has passed or was copied from the incoming message.
	if !d.IsZero() && !output.OverridesContextDelay(ctx, e.Message) {
		e = e.cloneSharingPayload()
		changed = true
		delay.Message(e.Message, d)
	}

	if e.DueAt.IsZero() {
		return e, changed
	}

	// DueAt is inherited, so clear it if a delay is still ahead. Also clear it if the delay is malformed. Validation
	// checks the delay only when DueAt is zero, so the message would otherwise be published immediately, without an
	// error.
	_, valid := output.ParseDelay(e.Message)
	if !valid || !delayedDueAt(e.Message).IsZero() {
		e.DueAt = time.Time{}
		changed = true
	}

	return e, changed
}

// inheritsDueAt reports whether DueAt is that of the row from which the message was delivered. Such a time has passed,
// and must not override a new delay. DueAt must not be zero, because a message that came from no row would match too.
func (e *Envelope) inheritsDueAt() bool {
	row, _ := delivery.RowOptionsOf(e.Message).Envelope.(Envelope)
	return e.DueAt.Equal(row.DueAt)
}

// effectiveDueAt returns DueAt if it is set, and otherwise the due time set by Watermill's delay package.
//
// The delay metadata is published with the message. By then its time has passed, so neither a
// Pub/Sub that supports delays nor this outbox delays the message a second time.
func (e *Envelope) effectiveDueAt() time.Time {
	if !e.DueAt.IsZero() || e.Message == nil {
		return e.DueAt
	}
	return delayedDueAt(e.Message)
}

// delayedDueAt returns the due time of a validated message's delay, or the zero time if that has passed.
func delayedDueAt(msg *message.Message) time.Time {
	until, _ := output.ParseDelay(msg)
	if until.IsZero() {
		return until
	}

	// The delay package has truncated the due time to whole seconds, so the exact time is between until and latest.
	// The delay has certainly passed only once latest has.
	now := time.Now()
	latest := until.Add(time.Second)
	if !latest.After(now) {
		return time.Time{}
	}

	// A delay that was set just now ends at about now plus its duration. If that time falls within the second after
	// until, use it, so that the message is not published up to a second early.
	duration, err := time.ParseDuration(msg.Metadata[delayedForKey])
	if err != nil {
		return until
	}

	if exact := now.Add(duration); exact.After(until) && exact.Before(latest) {
		return exact
	}

	return until
}

// delayMetadata returns the metadata of Watermill's delay package for a rescheduled message. With
// its old metadata, a Pub/Sub that supports delays would hold the message until the old due time.
func delayMetadata(due time.Time) map[string]string {
	now := time.Now()
	if due.Before(now) {
		due = now
	}

	return map[string]string{
		delayedUntilKey: due.UTC().Format(time.RFC3339),
		delayedForKey:   due.Sub(now).String(),
	}
}

// rescheduleEncodedMetadata returns a rescheduled row's JSON metadata, with its delay changed to due. It returns "" if
// the metadata has no delay or cannot be decoded, and the caller then leaves the stored metadata unchanged.
func rescheduleEncodedMetadata(metadata string, due time.Time) string {
	// Keep the values as raw JSON. They may use escapes for characters that the database's encoding lacks, and
	// decoding would replace those escapes with the characters.
	var fields map[string]json.RawMessage
	if err := json.Unmarshal([]byte(metadata), &fields); err != nil {
		return ""
	}
	if fields[delayedUntilKey] == nil {
		return ""
	}

	// A duration can contain "µ". Write it as a JSON escape, because the database's encoding may lack that character.
	for key, text := range delayMetadata(due) {
		fields[key] = json.RawMessage(`"` + strings.ReplaceAll(text, "µ", `\u00b5`) + `"`)
	}

	var out strings.Builder
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(fields); err != nil {
		return ""
	}

	// Preserve the trailing whitespace that tells a nil payload from an empty one; see [sqlqueue.PayloadSuffix].
	_, suffix := sqlqueue.CutPayloadSuffix(metadata)
	return strings.TrimSpace(out.String()) + suffix
}
