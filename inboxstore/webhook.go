package inboxstore

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// maxWebhookEvents limits the events of one request, and thus the size of its transaction. The
// comment of [WebhookConfig.Split] states the number.
const maxWebhookEvents = 10_000

// Webhook returns an HTTP handler that stores POSTed events in the durable inbox, to be handled
// later. It commits the events of each request in a separate transaction before it responds.
// Duplicates are detected, so senders can safely retry.
//
// An event that has the ID of a different message becomes a "reused-" dead letter, without the dead
// hook. If a sender changes the body of a resend, set an idempotency key in [WebhookConfig.Describe].
//
// If the sender disconnects after its request was verified, the handler continues to store the
// events for up to 30 seconds. A deadline of the request's context still applies.
//
// The response is 200 without a body if the events were accepted, now or earlier, and 503 if they
// could not be committed. For the other statuses, see docs/behavior/webhooks.md#statuses.
func Webhook(store Acceptor, cfg WebhookConfig) (http.Handler, error) {
	// The store is checked first, while cfg still shows whether the application has set MaxBody.
	storeErr := checkStore(store, "webhook")
	if storeErr == nil {
		storeErr = cfg.checkMaxBodyFits(store.unwrapped())
	}

	if err := errors.Join(cfg.setDefaultsAndValidate(), storeErr); err != nil {
		return nil, err
	}
	return newWebhook(webhookAcceptor{store: store}, cfg.settings()), nil
}

// webhook is the HTTP handler of a webhook.
type webhook struct {
	store webhookStore
	cfg   webhookSettings
}

// newWebhook returns a handler that stores the events of each request in store.
func newWebhook(store webhookStore, cfg webhookSettings) http.Handler {
	return &webhook{store: store, cfg: cfg}
}

// webhookSettings is a valid inboxstore.WebhookConfig with its defaults. That type describes the fields.
type webhookSettings struct {
	Consumers     []string
	IDHeader      string
	ID            func(r *http.Request, body []byte) (string, error)
	Verify        func(r *http.Request, body []byte) error
	Describe      func(r *http.Request, e *webhookEnvelope)
	Split         func(r *http.Request, body []byte) ([][]byte, error)
	Respond       func(w http.ResponseWriter, r *http.Request, body []byte)
	MaxBody       int64
	RetryAfter    time.Duration
	RefuseChanged bool
	Logger        watermill.LoggerAdapter
}

// webhookEnvelope is an event for one consumer. It converts to inboxstore.Envelope.
type webhookEnvelope struct {
	Consumer string
	outboxstore.Envelope
}

// webhookResult is the result of accepting one envelope.
type webhookResult struct {
	Seq     int64           // the row of the message, or of its original
	Verdict knownid.Verdict // how the message compares with an earlier one that has its ID or idempotency key
}

// webhookStore stores a webhook's events.
type webhookStore interface {
	// AcceptOwn commits the envelopes in a new transaction, and returns a result for each. It passes their conflicts to
	// [webhookConflictsIn] instead of failing.
	AcceptOwn(ctx context.Context, envelopes []webhookEnvelope) ([]webhookResult, error)

	// Bury stores a dead letter in a separate transaction.
	Bury(ctx context.Context, dead inbox.Dead, details delivery.Details) error
}

// settings returns c in the form that package webhook takes.
func (c WebhookConfig) settings() webhookSettings {
	settings := webhookSettings{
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
		settings.Describe = func(r *http.Request, e *webhookEnvelope) { c.Describe(r, (*Envelope)(e)) }
	}
	return settings
}

// webhookAcceptor is the [webhookStore] of an [Acceptor], which can be an application's wrapper of the store.
type webhookAcceptor struct{ store Acceptor }

func (a webhookAcceptor) AcceptOwn(ctx context.Context, events []webhookEnvelope) ([]webhookResult, error) {
	envelopes := convertAll(events, func(e webhookEnvelope) Envelope { return Envelope(e) })
	results, err := a.store.AcceptOwn(ctx, envelopes...)

	return convertAll(results, func(r Result) webhookResult {
		return webhookResult{Seq: r.Seq, Verdict: backend.Of(r).Verdict}
	}), err
}

func (a webhookAcceptor) Bury(ctx context.Context, dead inbox.Dead, details delivery.Details) error {
	return a.store.unwrapped().protocol().Bury(ctx, dead, details)
}

// webhookRequest is a request whose body has been read.
type webhookRequest struct {
	http *http.Request
	sent io.ReadCloser // the body as it was sent; Close rewinds it
	body []byte        // the decompressed body
}

// rewound returns the HTTP request for a callback of [WebhookConfig]. It restores the body, because the previous
// callback may have read or replaced it.
func (r webhookRequest) rewound() *http.Request {
	_ = r.sent.Close() // cannot fail
	r.http.Body = r.sent
	return r.http
}

// webhookEvent is one event of a request.
type webhookEvent struct {
	id   string
	body []byte
}

// ServeHTTP implements [http.Handler].
func (h *webhook) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		h.reject(w, r, rejection{status: http.StatusMethodNotAllowed, reason: "method not allowed; use POST"})
		return
	}

	body, err := readBody(w, r, h.cfg.MaxBody)
	if err != nil {
		h.rejectBody(w, r, err)
		return
	}

	// readBody has replaced r.Body with a rewindable copy.
	request := webhookRequest{http: r, sent: r.Body, body: body}

	if err := h.cfg.Verify(r, body); err != nil {
		h.reject(w, r, rejection{status: http.StatusUnauthorized, reason: "the request could not be verified"})
		return
	}

	events, rejected := h.events(request)
	if rejected != nil {
		h.reject(w, r, *rejected)
		return
	}

	// A request without events, such as a challenge, does not need the database.
	if len(events) == 0 {
		h.respondSuccess(w, request)
		return
	}

	h.accept(w, request, events)
}

// events returns the events of a verified request, or the reason to reject the whole request.
func (h *webhook) events(request webhookRequest) ([]webhookEvent, *rejection) {
	bodies, err := h.split(request)
	if err != nil {
		return nil, &rejection{status: http.StatusBadRequest, reason: "the body could not be split into events"}
	}
	if len(bodies) > maxWebhookEvents {
		return nil, tooManyEvents()
	}

	events := make([]webhookEvent, len(bodies))
	for i, body := range bodies {
		id, err := h.id(request.rewound(), body)
		if err != nil {
			return nil, h.missingID(request.http, body, err)
		}
		events[i] = webhookEvent{id: id, body: body}
	}

	return events, nil
}

// split returns the body of each event of the request.
func (h *webhook) split(request webhookRequest) ([][]byte, error) {
	if h.cfg.Split != nil {
		return h.cfg.Split(request.rewound(), request.body)
	}
	return [][]byte{request.body}, nil
}

// id returns the event's ID. A missing header yields an empty ID without an error. The store rejects that ID later,
// unless Describe sets another one.
func (h *webhook) id(r *http.Request, body []byte) (string, error) {
	if h.cfg.ID != nil {
		return h.cfg.ID(r, body)
	}
	return h.headerID(r), nil
}

// headerID returns the value of the header [WebhookConfig.IDHeader], or "" if there is none.
func (h *webhook) headerID(r *http.Request) string {
	return strings.TrimSpace(r.Header.Get(h.cfg.IDHeader))
}

// logFields returns the fields of a log line about the event with the given ID, which is "" if it is unknown.
func (h *webhook) logFields(id string) watermill.LogFields {
	return watermill.LogFields{
		"message_uuid": inbox.Clean(id, inbox.MaxID),
		"consumers":    strings.Join(h.cfg.Consumers, ", "),
	}
}

// respondSuccess responds to a request whose events, if any, are committed.
func (h *webhook) respondSuccess(w http.ResponseWriter, request webhookRequest) {
	if h.cfg.Respond != nil {
		h.cfg.Respond(w, request.rewound(), request.body)
		return
	}

	// The response has no body, because some senders interpret one. Twilio texts it to the customer, and Knative
	// counts the delivery as failed.
	w.WriteHeader(http.StatusOK)
}

// respond writes a plain-text response, and ignores write errors.
func respond(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text+"\n") // fails only if the sender has disconnected
}
