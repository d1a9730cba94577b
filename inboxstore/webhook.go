package inboxstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/jsonedit"
	"github.com/watermill-inbox/watermill-inbox/internal/base/logline"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// DefaultMaxBody is the default for [WebhookConfig.MaxBody], 1 MiB.
const DefaultMaxBody = 1 << 20

// WebhookConfig configures [Webhook]. Consumers is required, and so is exactly one of IDHeader and
// ID.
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
	// called before ID and Describe. If it returns an error, the response is 401.
	//
	// For a compressed event, body holds the decompressed content, and r.Body provides the bytes
	// that were sent.
	//
	// By default, requests are not authenticated.
	Verify func(r *http.Request, body []byte) error
	// Describe can modify each consumer's envelope before it is accepted, for example to set an
	// ordering key, a tenant or metadata.
	//
	// By default, only the consumer, message, topic (the consumer's name) and content type are set.
	Describe func(r *http.Request, e *Envelope)
	// MaxBody is the maximum size of the body in bytes, both before and after decompression. The
	// response to a larger body is 413.
	//
	// MaxBody must be between 1 byte and 256 MiB. It should not exceed the store's [MaxPayload],
	// because the response to a body above that limit is 400.
	//
	// Defaults to [DefaultMaxBody].
	MaxBody int64
	// RetryAfter is the value of the Retry-After header in a 503 response, rounded down to whole
	// seconds. It must be at least 1 second.
	//
	// Defaults to 10 seconds.
	RetryAfter time.Duration
	// RefuseChanged makes the webhook respond with 409 if an event has a known ID but a different
	// body.
	//
	// By default, the response is 200 and the first body is kept. See docs/durable-inbox.md#webhooks.
	RefuseChanged bool
	// Logger logs events that could not be stored, and events that repeat an ID with a different
	// body. Payloads are never logged.
	//
	// By default, nothing is logged.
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
		c.Logger = watermill.NopLogger{}
	}

	// During an outage, every event would log the same failure. This logger summarizes such repeated lines.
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
	if c.MaxBody < 1 || c.MaxBody > largestPayload {
		addError("MaxBody is %d; use 1 to 268435456 bytes", c.MaxBody)
	}
	if c.RetryAfter < time.Second {
		addError("RetryAfter is %s; use at least 1s", c.RetryAfter)
	}

	return errors.Join(errs...)
}

// Webhook returns an HTTP handler that stores POSTed events in the durable inbox, to be handled
// later. It commits each event in a separate transaction before it responds. Duplicates are
// detected, so senders can safely retry.
//
// The response is 200 if the event was accepted, now or earlier, and 503 if it could not be
// committed. For the other statuses, see docs/durable-inbox.md#webhooks.
func Webhook(store Acceptor, cfg WebhookConfig) (http.Handler, error) {
	if err := errors.Join(cfg.setDefaultsAndValidate(), checkStore(store, "webhook")); err != nil {
		return nil, err
	}
	return &webhook{store: store, cfg: cfg}, nil
}

// webhook is the handler that [Webhook] returns.
type webhook struct {
	store Acceptor
	cfg   WebhookConfig
}

// ServeHTTP implements [http.Handler].
func (h *webhook) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		respond(w, http.StatusMethodNotAllowed, "method not allowed; use POST")
		return
	}

	body, err := readBody(w, r, h.cfg.MaxBody)
	var tooLong *http.MaxBytesError
	switch {
	case errors.As(err, &tooLong):
		respond(w, http.StatusRequestEntityTooLarge, fmt.Sprintf("the body has more than %d bytes", h.cfg.MaxBody))
		return
	case errors.Is(err, errUnsupportedEncoding), errors.Is(err, errTooManyEncodings):
		w.Header().Set("Accept-Encoding", "gzip, deflate")
		respond(w, http.StatusUnsupportedMediaType, err.Error())
		return
	case errors.Is(err, errBodyConsumed):
		logWebhookBodyConsumed.Log(h.cfg.Logger, err, nil)
		respond(w, http.StatusInternalServerError, err.Error())
		return
	case err != nil:
		respond(w, http.StatusBadRequest, "the body could not be read")
		return
	}

	// readBody has replaced r.Body with a rewindable copy. That copy is saved here, because a callback (Verify, ID or
	// Describe) may replace r.Body again, and the next callback needs the original.
	sent := r.Body

	if h.cfg.Verify != nil {
		if err := h.cfg.Verify(r, body); err != nil {
			respond(w, http.StatusUnauthorized, "the request could not be verified")
			return
		}
	}

	rewindBody(r, sent)
	id, err := h.id(r, body)

	// This error comes from the library's own CloudEventID, so its text is safe to send. Other errors of ID are not
	// quoted.
	if errors.Is(err, errCloudEventBatch) {
		respond(w, http.StatusBadRequest, errCloudEventBatch.Error())
		return
	}

	if err != nil {
		respond(w, http.StatusBadRequest, h.explainMissingID(r, body, err))
		return
	}

	h.accept(w, r, id, sent, body)
}

// explainMissingID returns the response to an event without an ID. idErr is the error of [WebhookConfig.ID], or nil if
// the store has rejected an empty ID. idErr may contain private details, so only a JSON syntax error is quoted, and
// only if the body itself is invalid JSON.
func (h *webhook) explainMissingID(r *http.Request, body []byte, idErr error) string {
	const noID = "the event has no valid ID"
	var syntax *json.SyntaxError
	switch {
	case errors.As(idErr, &syntax) && !json.Valid(body):
		return "the body is invalid JSON: " + syntax.Error()
	case h.cfg.ID != nil && declaresJSON(r): // cfg.ID may have replaced or ignored its decoder's error
		if err := json.Unmarshal(jsonedit.ToUTF8(body), new(json.RawMessage)); err != nil {
			return noID + ", and its body is invalid JSON: " + err.Error()
		}
	}

	return noID
}

// rewindBody rewinds the request body for the next callback, because the previous callback may have read it. sent must
// be the body that readBody has installed, whose Close method rewinds it.
func rewindBody(r *http.Request, sent io.ReadCloser) {
	_ = sent.Close() // cannot fail
	r.Body = sent
}

// id returns the event's ID. A missing header yields an empty ID without an error. The store rejects that ID later,
// unless Describe sets another one.
func (h *webhook) id(r *http.Request, body []byte) (string, error) {
	if h.cfg.ID != nil {
		return h.cfg.ID(r, body)
	}
	return strings.TrimSpace(r.Header.Get(h.cfg.IDHeader)), nil
}

// accept stores the event for all consumers in one transaction, and writes the response. sent is the
// rewindable body as it was sent, and body is its decompressed content.
func (h *webhook) accept(w http.ResponseWriter, r *http.Request, id string, sent io.ReadCloser, body []byte) {
	envelopes := make([]Envelope, len(h.cfg.Consumers))
	for i, consumer := range h.cfg.Consumers {
		const ellipsis = "…" // inbox.Clean appends it to a truncated text
		contentType := inbox.Clean(r.Header.Get("Content-Type"), outboxstore.MaxText-len(ellipsis))

		e := Envelope{
			Consumer: consumer,
			Envelope: outboxstore.Envelope{
				Topic:       consumer,
				Message:     message.NewMessage(id, body),
				ContentType: contentType,
			},
		}
		e.Message.SetContext(r.Context())

		if h.cfg.Describe != nil {
			rewindBody(r, sent)
			h.cfg.Describe(r, &e)
		}

		envelopes[i] = e
	}

	results, err := h.store.AcceptOwn(r.Context(), envelopes...)
	fields := watermill.LogFields{
		"message_uuid": inbox.Clean(id, inbox.MaxID),
		"consumers":    strings.Join(h.cfg.Consumers, ", "),
	}
	switch {
	case errors.Is(err, inbox.ErrNoMessageID):
		// Do not send err.Error() to the HTTP client: it suggests a change to the Go configuration.
		respond(w, http.StatusBadRequest, h.explainMissingID(r, body, nil))
		return
	case errors.Is(err, inbox.ErrInvalidMessageID), errors.Is(err, outboxstore.ErrInvalid):
		respond(w, http.StatusBadRequest, err.Error())
		return
	case err != nil:
		logWebhookAcceptFailed.LogRepeating(h.cfg.Logger, err, fields)
		w.Header().Set("Retry-After", strconv.Itoa(int(h.cfg.RetryAfter.Seconds())))
		respond(w, http.StatusServiceUnavailable, "the event could not be stored; send it again")
		return
	}

	// The event counts as accepted if it is new to at least one consumer. The transaction has already committed, so a
	// 409 below does not undo it for those consumers.
	outcome := AlreadyAccepted
	for i, result := range results {
		if result.Outcome == Accepted {
			outcome = Accepted
		}

		// Report a changed body only if the event IDs are equal. An event that matched only by
		// idempotency key is an ordinary duplicate, whose body may differ.
		if result.Conflict && result.Envelope.Message.UUID == envelopes[i].Message.UUID {
			if h.cfg.RefuseChanged {
				logWebhookChangedBodyRejected.Log(h.cfg.Logger, errBodyChanged, fields)
				respond(w, http.StatusConflict, errBodyChanged.Error())
				return
			}
			logWebhookChangedBodyIgnored.Log(h.cfg.Logger, fields)
		}
	}

	respond(w, http.StatusOK, outcome.String())
}

var errBodyChanged = errors.New("another event with this ID and a different body was already accepted")

// respond writes a plain-text response, and ignores write errors.
func respond(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text+"\n") // a disconnected sender will retry
}
