package webhook

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// maxEvents limits the events of one request, and thus the size of its transaction. The
// comment of [inboxstore.WebhookConfig.Split] states the number.
const maxEvents = 10_000

// handler is the HTTP handler of a webhook.
type handler struct {
	store Store
	cfg   Config
}

// New returns a handler that stores the events of each request in store.
func New(store Store, cfg Config) http.Handler {
	return &handler{store: store, cfg: cfg}
}

// Config is a valid inboxstore.WebhookConfig with its defaults. That type describes the fields.
type Config struct {
	Consumers     []string
	IDHeader      string
	ID            func(r *http.Request, body []byte) (string, error)
	Verify        func(r *http.Request, body []byte) error
	Describe      func(r *http.Request, e *Envelope)
	Split         func(r *http.Request, body []byte) ([][]byte, error)
	Respond       func(w http.ResponseWriter, r *http.Request, body []byte)
	MaxBody       int64
	RetryAfter    time.Duration
	RefuseChanged bool
	Logger        watermill.LoggerAdapter
}

// Envelope is an event for one consumer. It converts to inboxstore.Envelope.
type Envelope struct {
	Consumer string
	outboxstore.Envelope
}

// Result is the result of accepting one envelope.
type Result struct {
	Seq     int64           // the row of the message, or of its original
	Verdict knownid.Verdict // how the message compares with an earlier one that has its ID or idempotency key
}

// Store stores a webhook's events.
type Store interface {
	// AcceptOwn commits the envelopes in a new transaction, and returns a result for each. It passes their conflicts to
	// [ConflictsIn] instead of failing.
	AcceptOwn(ctx context.Context, envelopes []Envelope) ([]Result, error)

	// Bury stores a dead letter in a separate transaction.
	Bury(ctx context.Context, dead inbox.Dead, details delivery.Details) error
}

// readRequest is a request whose body has been read.
type readRequest struct {
	http *http.Request
	sent io.ReadCloser // the body as it was sent; Close rewinds it
	body []byte        // the decompressed body
}

// rewound returns the HTTP request for a callback of [inboxstore.WebhookConfig]. It restores the body, because the previous
// callback may have read or replaced it.
func (r readRequest) rewound() *http.Request {
	_ = r.sent.Close() // cannot fail
	r.http.Body = r.sent
	return r.http
}

// event is one event of a request.
type event struct {
	id   string
	body []byte
}

// ServeHTTP implements [http.Handler].
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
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
	request := readRequest{http: r, sent: r.Body, body: body}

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
func (h *handler) events(request readRequest) ([]event, *rejection) {
	bodies, err := h.split(request)
	if err != nil {
		return nil, &rejection{status: http.StatusBadRequest, reason: "the body could not be split into events"}
	}
	if len(bodies) > maxEvents {
		return nil, tooManyEvents()
	}

	events := make([]event, len(bodies))
	for i, body := range bodies {
		id, err := h.id(request.rewound(), body)
		if err != nil {
			return nil, h.missingID(request.http, body, err)
		}
		events[i] = event{id: id, body: body}
	}

	return events, nil
}

// split returns the body of each event of the request.
func (h *handler) split(request readRequest) ([][]byte, error) {
	if h.cfg.Split != nil {
		return h.cfg.Split(request.rewound(), request.body)
	}
	return [][]byte{request.body}, nil
}

// id returns the event's ID. A missing header yields an empty ID without an error. The store rejects that ID later,
// unless Describe sets another one.
func (h *handler) id(r *http.Request, body []byte) (string, error) {
	if h.cfg.ID != nil {
		return h.cfg.ID(r, body)
	}
	return h.headerID(r), nil
}

// headerID returns the value of the header [inboxstore.WebhookConfig.IDHeader], or "" if there is none.
func (h *handler) headerID(r *http.Request) string {
	return strings.TrimSpace(r.Header.Get(h.cfg.IDHeader))
}

// logFields returns the fields of a log line about the event with the given ID, which is "" if it is unknown.
func (h *handler) logFields(id string) watermill.LogFields {
	return watermill.LogFields{
		"message_uuid": inbox.Clean(id, inbox.MaxID),
		"consumers":    strings.Join(h.cfg.Consumers, ", "),
	}
}

// respondSuccess responds to a request whose events, if any, are committed.
func (h *handler) respondSuccess(w http.ResponseWriter, request readRequest) {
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
