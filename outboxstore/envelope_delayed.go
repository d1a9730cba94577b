package outboxstore

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/output"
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

func (e Envelope) withDelay(ctx context.Context) (_ Envelope, changed bool) {
	if e.Message == nil || (!e.DueAt.IsZero() && !e.inheritsDueAt()) {
		return e, false
	}

	d, ok := output.Delay(e.Message.Context())
	if !ok {
		d, _ = output.Delay(ctx)
	}

	// As in delay.NewPublisher, the metadata takes precedence over the context.
	if !d.IsZero() && e.Message.Metadata[delayedFor] == "" {
		e = e.copySharingPayload()
		changed = true
		delay.Message(e.Message, d)
	}

	if e.DueAt.IsZero() {
		return e, changed
	}

	if _, valid := parseDelay(e.Message); !valid || !delayed(e.Message).IsZero() { // validation rejects an invalid delay
		e.DueAt = time.Time{}
		changed = true
	}

	return e, changed
}

// inheritsDueAt reports whether DueAt is that of the row from which the message was delivered. Such
// a time has passed, and must not override a new delay.
func (e *Envelope) inheritsDueAt() bool {
	row, _ := delivery.RowOptionsOf(e.Message).Envelope.(Envelope)
	return e.DueAt.Equal(row.DueAt)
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

// parseDelay returns the due time in the metadata of msg, or the zero time if there is none.
func parseDelay(msg *message.Message) (until time.Time, valid bool) {
	text := strings.TrimSpace(msg.Metadata[delayedUntil])
	if text == "" {
		return time.Time{}, true
	}

	// Unlike time.Parse, RFC 3339 allows lowercase letters and a space before the time.
	until, err := time.Parse(time.RFC3339, strings.Replace(strings.ToUpper(text), " ", "T", 1))
	if err != nil || until.UTC().Year() > 9999 {
		return time.Time{}, false
	}

	return until, true
}

// delayed returns the due time of a validated message's delay, or the zero time if that has passed.
func delayed(msg *message.Message) time.Time {
	until, _ := parseDelay(msg)
	if until.IsZero() {
		return until
	}

	now := time.Now()
	if !until.Add(time.Second).After(now) {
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

// delayMetadata returns the metadata of Watermill's delay package for a rescheduled message. With
// its old metadata, a Pub/Sub that supports delays would hold the message until the old due time.
func delayMetadata(due time.Time) map[string]string {
	now := time.Now()
	if due.Before(now) {
		due = now
	}
	return map[string]string{delayedUntil: due.UTC().Format(time.RFC3339), delayedFor: due.Sub(now).String()}
}

// redelayEncoded returns a row's metadata with its delay changed to due. It returns "" if the
// metadata has no delay or cannot be decoded.
func redelayEncoded(metadata string, due time.Time) string {
	var fields map[string]json.RawMessage // keeps escapes that the database's encoding may need
	if json.Unmarshal([]byte(metadata), &fields) != nil || fields[delayedUntil] == nil {
		return ""
	}

	for key, text := range delayMetadata(due) {
		fields[key] = json.RawMessage(`"` + strings.ReplaceAll(text, "µ", `\u00b5`) + `"`)
	}

	var out strings.Builder
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)

	if encoder.Encode(fields) != nil {
		return ""
	}

	_, suffix := cutPayloadSuffix(metadata)
	return strings.TrimSpace(out.String()) + suffix
}
