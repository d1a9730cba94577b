package inboxstore

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/webhook"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// DefaultMaxBody is the default for [WebhookConfig.MaxBody], 1 MiB.
const DefaultMaxBody = 1 << 20

// WebhookConfig configures [Webhook]. Consumers and Verify are required, and so is exactly one of
// IDHeader and ID.
type WebhookConfig struct {
	// Consumers lists the consumers that receive each event. An event is accepted for all of them
	// atomically.
	Consumers []string
	// IDHeader is the name of the header that holds the event ID, such as "Webhook-Id".
	IDHeader string
	// ID extracts the event ID from the request or its body; [CloudEventID] is an example. If it
	// returns an error, the response is 400. It must be safe for concurrent use.
	ID func(r *http.Request, body []byte) (string, error)
	// Verify authenticates the request, for example by checking a signature over the body. It is
	// called before the other functions. If it returns an error, the response is 401.
	//
	// For a compressed event, body holds the decompressed content, and r.Body provides the bytes
	// that were sent.
	//
	// Verify is required. If a gateway or a middleware already authenticates every request, set a
	// function that returns nil.
	Verify func(r *http.Request, body []byte) error
	// Describe can modify each consumer's envelope before it is accepted, for example to set an
	// ordering key, a tenant or metadata. If the sender can resend an event with another body, set
	// e.IdempotencyKey to e.Message.UUID, so that the resend is a duplicate.
	//
	// By default, only the consumer, message, topic (the consumer's name) and content type are set.
	Describe func(r *http.Request, e *Envelope)
	// Split divides the body of a verified request into the bodies of its events, for a sender
	// that posts batches. ID and Describe then receive each event's body, so Split requires ID
	// instead of IDHeader. The events are stored in one transaction: all of them, or none.
	//
	// If Split returns no events, nothing is stored and the request succeeds. Use that for a
	// request that only needs an answer from Respond, such as a challenge.
	//
	// If Split returns an error, the response is 400. If it returns more than 10,000 events, the
	// response is 413. It must be safe for concurrent use.
	//
	// By default, the whole body is one event. See docs/behavior/webhooks.md#batches.
	Split func(r *http.Request, body []byte) ([][]byte, error)
	// Respond writes the response to a successful request, for a sender that expects a particular
	// status or body. body is the request's whole body, as Verify received it.
	//
	// Respond is called after the commit, also if the events were duplicates or Split returned
	// none. It is never called for a request that was rejected or could not be stored. If it
	// writes nothing, the response is 200 without a body. It must be safe for concurrent use.
	//
	// By default, the response is 200 without a body. See docs/behavior/webhooks.md#custom-responses.
	Respond func(w http.ResponseWriter, r *http.Request, body []byte)
	// MaxBody is the maximum size of the body in bytes, both before and after decompression. The
	// response to a larger body is 413.
	//
	// MaxBody must be between 1 byte and 256 MiB. Unless Split is set, [Webhook] rejects a value
	// above the store's [MaxPayload], also if Describe replaces the payload. It never rejects the
	// default. The response to an event whose payload exceeds MaxPayload is 400.
	//
	// Defaults to [DefaultMaxBody].
	MaxBody int64
	// RetryAfter is the value of the Retry-After header in a 503 response, rounded down to whole
	// seconds. It must be at least 1 second.
	//
	// Defaults to 10 seconds.
	RetryAfter time.Duration
	// RefuseChanged makes the webhook respond with 409 instead of 200 if an event has the ID of a
	// different message. The event becomes a dead letter in both cases.
	//
	// See docs/behavior/webhooks.md#duplicates.
	RefuseChanged bool
	// Logger logs rejected requests, events that could not be stored, and events that repeat an ID
	// with a different body. It never receives a body, a signature, or the error of Verify, Split
	// or ID. See docs/behavior/webhooks.md#logging.
	//
	// Defaults to [slog.Default]. Set watermill.NopLogger to log nothing.
	Logger watermill.LoggerAdapter
}

// setDefaultsAndValidate sets the defaults, and returns all configuration problems joined in one error.
func (c *WebhookConfig) setDefaultsAndValidate() error {
	if c.MaxBody == 0 {
		c.MaxBody = DefaultMaxBody
	}
	if c.RetryAfter == 0 {
		c.RetryAfter = 10 * time.Second
	}
	if c.Logger == nil {
		// A webhook logs only about events that it did not accept. Its warnings, such as a 401 for an outdated secret,
		// are therefore as important as its errors.
		c.Logger = watermill.NewSlogLogger(slog.Default())
	}

	// An outage fails every event, and anyone can send requests that are rejected. This logger summarizes the
	// repeated lines.
	c.Logger = logline.Summarizing(c.Logger)
	var errs []error

	addError := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("inboxstore: WebhookConfig."+format, args...))
	}
	if len(c.Consumers) == 0 {
		addError("Consumers is empty; list the consumers that should receive the events")
	}

	for _, consumer := range c.Consumers {
		if err := checkConsumers([]Envelope{{Consumer: consumer}}); err != nil {
			addError("Consumers: %w", err)
		}
	}

	hasBothOrNeither := (c.IDHeader == "") == (c.ID == nil)
	if hasBothOrNeither {
		addError("IDHeader and ID: set exactly one of them")
	}
	if c.Verify == nil {
		addError("Verify is nil, so anyone who can reach the endpoint could post events; set it to a function that " +
			"checks the sender's signature, or to one that returns nil if a gateway already authenticates every request")
	}
	if c.Split != nil && c.IDHeader != "" {
		addError("Split is set with IDHeader, which would give all events of a request the same ID; set ID instead")
	}
	if c.MaxBody < 1 || c.MaxBody > largestPayload {
		addError("MaxBody is %d; use 1 to 268435456 bytes", c.MaxBody)
	}
	if c.RetryAfter < time.Second {
		addError("RetryAfter is %s; use at least 1s", c.RetryAfter)
	}

	return errors.Join(errs...)
}

// largestPayload is the highest value that [MaxPayload] allows.
const largestPayload = 256 << 20

// checkMaxBodyFits returns an error if MaxBody admits events that are too large for the store. The webhook would
// respond to them with 400, and some senders never resend an event.
//
// Call it before the defaults are set. An application that only lowers the store's limit has not asked for larger
// events, so the default of MaxBody is not an error.
func (c *WebhookConfig) checkMaxBodyFits(store *Store) error {
	// With Split, MaxBody limits a whole batch, whose events are stored separately.
	if c.Split != nil || c.MaxBody <= int64(store.maxPayload) {
		return nil
	}

	// No store can hold that much. setDefaultsAndValidate reports the valid range.
	if c.MaxBody > largestPayload {
		return nil
	}

	return fmt.Errorf("inboxstore: WebhookConfig.MaxBody is %d, but the store's MaxPayload is %d, so larger events could not be stored; "+
		"pass inboxstore.MaxPayload(%[1]d) to inboxstore.New, or lower MaxBody",
		c.MaxBody, store.maxPayload)
}

// settings returns c in the form that package webhook takes.
func (c WebhookConfig) settings() webhook.Config {
	settings := webhook.Config{
		Consumers:     c.Consumers,
		IDHeader:      c.IDHeader,
		ID:            c.ID,
		Verify:        c.Verify,
		Split:         c.Split,
		Respond:       c.Respond,
		MaxBody:       c.MaxBody,
		RetryAfter:    c.RetryAfter,
		RefuseChanged: c.RefuseChanged,
		Logger:        c.Logger,
	}
	if c.Describe != nil {
		settings.Describe = func(r *http.Request, e *webhook.Envelope) { c.Describe(r, (*Envelope)(e)) }
	}
	return settings
}
