package outboxstore

import (
	"errors"
	"fmt"
	"sort"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/output"
)

// Size limits of an envelope, in bytes.
const (
	// MaxTopic is the maximum length of a topic.
	MaxTopic = 255
	// MaxText is the maximum length of a tenant, idempotency key, ordering key, content type or
	// source.
	MaxText = inbox.MaxID
	// DefaultMaxPayload is the default maximum size of a payload. Use [MaxPayload] to change the
	// limit.
	DefaultMaxPayload = 1 << 20
	// MaxMetadata is the maximum total size of a message's metadata keys and values.
	MaxMetadata = 64 << 10
)

// DefaultLockWait is the default for [LockWait].
const DefaultLockWait = 5 * time.Second

// Option configures a [Store].
type Option func(*limits)

// MaxPayload sets the maximum payload size in bytes. It must be between 1 byte and 256 MiB.
// Defaults to [DefaultMaxPayload].
func MaxPayload(bytes int) Option { return func(l *limits) { l.maxPayload = bytes } }

// LockWait sets how long Append waits for another open transaction that has appended the same
// message. On SQLite, the connection's busy timeout applies instead. d must be at least 1
// millisecond. Defaults to [DefaultLockWait].
func LockWait(d time.Duration) Option { return func(l *limits) { l.lockWait = d } }

// limits holds the settings that an [Option] can change. The store validates envelopes against them before any
// write, so that an invalid message leaves the caller's transaction usable.
type limits struct {
	packageName string // for error messages
	maxPayload  int
	lockWait    time.Duration
}

var defaultLimits = limits{packageName: "outboxstore", maxPayload: DefaultMaxPayload, lockWait: DefaultLockWait}

// with returns a copy of l with the options applied.
func (l limits) with(opts []Option) limits {
	for _, opt := range opts {
		opt(&l)
	}
	return l
}

func (l limits) validateSettings() error {
	var errs []error
	if l.maxPayload < 1 || l.maxPayload > 256<<20 {
		errs = append(errs, fmt.Errorf("%s: MaxPayload must be between 1 and 268435456 bytes (256 MiB), got %d", l.packageName, l.maxPayload))
	}
	if l.lockWait < time.Millisecond {
		errs = append(errs, fmt.Errorf("%s: LockWait must be at least 1ms, got %s", l.packageName, l.lockWait))
	}
	return errors.Join(errs...)
}

// validateEnvelopes validates envelopes and returns their errors, joined. Each error includes the envelope's index. It
// stops after 20 errors, so that the text stays short however many envelopes are invalid.
func (l limits) validateEnvelopes(envelopes []Envelope) error {
	const shown = 20
	var errs []error
	for i := range envelopes {
		for _, err := range l.envelopeErrors(&envelopes[i]) {
			if len(errs) == shown {
				return errors.Join(append(errs, errors.New(l.packageName+": further errors omitted"))...)
			}
			errs = append(errs, fmt.Errorf("%s: envelope %d: %w", l.packageName, i, err))
		}
	}

	return errors.Join(errs...)
}

// envelopeErrors returns an error for each invalid field of e.
func (l limits) envelopeErrors(e *Envelope) (errs []error) {
	invalid := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("%w: "+format, append([]any{ErrInvalid}, args...)...))
	}

	if e.Topic == "" {
		invalid("Topic is empty")
	}

	checkText := func(field, text string, maxBytes int) { //nolint:unparam // the limits are separate, although equal
		if fault := inbox.TextFault(text, maxBytes); fault != "" {
			invalid("%s %s", field, fault)
		}
	}
	checkText("Topic", e.Topic, MaxTopic)
	checkText("Tenant", e.Tenant, MaxText)
	checkText("IdempotencyKey", e.IdempotencyKey, MaxText)
	checkText("OrderingKey", e.OrderingKey, MaxText)
	checkText("ContentType", e.ContentType, MaxText)
	checkText("Source", e.Source, MaxText)

	checkTime := func(field string, at time.Time) {
		if year := at.UTC().Year(); !at.IsZero() && (year < 1 || year > 9999) {
			invalid("%s must be in the years 1 to 9999, got year %d", field, year)
		}
	}
	checkTime("OccurredAt", e.OccurredAt)
	checkTime("DueAt", e.DueAt)

	if e.Message == nil {
		invalid("Message is nil")
		return errs
	}

	if e.Message.UUID == "" {
		errs = append(errs, fmt.Errorf("%w; create it with message.NewMessage(watermill.NewULID(), payload)", inbox.ErrNoMessageID))
	} else if fault := inbox.TextFault(e.Message.UUID, inbox.MaxID); fault != "" {
		errs = append(errs, fmt.Errorf("%w: it %s", inbox.ErrInvalidMessageID, fault))
	}

	if fault := l.payloadFault(e.Message.Payload); fault != "" {
		invalid("Message.Payload %s", fault)
	}

	if fault := metadataFault(e.Message.Metadata); fault != "" {
		invalid("Message.Metadata %s", fault)
	}

	// DueAt takes precedence over a delay in the message's metadata, so an invalid delay matters only without DueAt.
	if _, valid := output.ParseDelay(e.Message); !valid && e.DueAt.IsZero() {
		invalid("Message.Metadata at key %q must be an RFC 3339 time with a time zone and a year up to 9999, got %q; correct the delay, or remove the key",
			delayedUntilKey, inbox.Clean(e.Message.Metadata[delayedUntilKey], 64))
	}

	return errs
}

// validateEdit validates the payload and metadata with which an operator replaces those of a stored message. The limits
// are the same as for a new message.
func (l limits) validateEdit(change inbox.Edit) error {
	var errs []error
	if fault := l.payloadFault(change.Payload); fault != "" {
		errs = append(errs, fmt.Errorf("%s: %w: Edit.Payload %s", l.packageName, ErrInvalid, fault))
	}
	if fault := metadataFault(change.Metadata); fault != "" {
		errs = append(errs, fmt.Errorf("%s: %w: Edit.Metadata %s", l.packageName, ErrInvalid, fault))
	}
	return errors.Join(errs...)
}

// payloadFault describes why payload is invalid, or returns "" if it is valid.
func (l limits) payloadFault(payload []byte) string {
	if len(payload) <= l.maxPayload {
		return ""
	}
	return fmt.Sprintf("has %d bytes, at most %d are allowed; send a reference to the data instead, or raise %s.MaxPayload", len(payload), l.maxPayload, l.packageName)
}

// metadataFault describes why metadata is invalid, or returns "" if it is valid.
func metadataFault(metadata map[string]string) string {
	total := 0
	var bad []string
	for key, value := range metadata {
		total += len(key) + len(value)
		for _, text := range []string{key, value} {
			// Passing the text's own length checks only its characters. The size limit applies to the total, below.
			if fault := inbox.TextFault(text, len(text)); fault != "" {
				bad = append(bad, fmt.Sprintf("at key %q %s", inbox.Clean(key, 64), fault))
			}
		}
	}

	if total > MaxMetadata {
		return fmt.Sprintf("has %d bytes, at most %d are allowed", total, MaxMetadata)
	}

	// Map order is random, so sort to get the same error text each time.
	sort.Strings(bad)
	return strings.Join(bad, ", ")
}
