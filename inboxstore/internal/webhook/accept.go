package webhook

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/accept"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file stores the events of a webhook's verified request, and responds with the result.

// disconnectGrace is how long a webhook continues to store events after their sender has disconnected. Some senders
// never resend an event. The limit keeps abandoned requests from piling up during an outage. The comment of [inboxstore.Webhook]
// states the number.
const disconnectGrace = 30 * time.Second

var (
	errBodyChanged  = errors.New("another event with this ID and a different body was already accepted")
	errGraceExpired = fmt.Errorf("the request was canceled %s ago", disconnectGrace)
)

// accept stores the events for all consumers in one transaction, and writes the response. events must not be empty.
func (h *handler) accept(w http.ResponseWriter, request readRequest, events []event) {
	envelopes := h.envelopes(request, events)
	ctx, firsts := delivery.WithFirsts(request.http.Context())
	ctx, conflicts := withConflicts(ctx)
	results, err := h.commit(ctx, envelopes, conflicts)
	if err != nil {
		h.respondNotStored(w, request, events, err)
		return
	}

	for i, e := range envelopes {
		key := accept.EnvelopeKey(e.Consumer, e.Envelope)
		first := firsts.Of(key)
		if first.DeadSeq == results[i].Seq && results[i].Verdict != knownid.Conflict {
			ident.LogIfCompensated(h.cfg.Logger, key, first)
		}
	}

	// These lines are not summarized, because each names a dead letter. Only a verified request can cause one.
	changedIDs := conflicts.messageIDs()
	for _, id := range changedIDs {
		if h.cfg.RefuseChanged {
			logWebhookChangedBodyRejected.Log(h.cfg.Logger, errBodyChanged, h.logFields(id))
		} else {
			logWebhookChangedBodyIgnored.Log(h.cfg.Logger, h.logFields(id))
		}
	}

	// A 409 undoes nothing. The new events and the dead letters have already committed.
	if h.cfg.RefuseChanged && len(changedIDs) > 0 {
		respond(w, http.StatusConflict, errBodyChanged.Error())
		return
	}

	h.respondSuccess(w, request)
}

// envelopes returns one envelope per event and consumer: first all those of the first event, and so on.
func (h *handler) envelopes(request readRequest, events []event) []Envelope {
	const ellipsis = "…" // inbox.Clean appends it to a truncated text
	contentType := inbox.Clean(request.http.Header.Get("Content-Type"), outboxstore.MaxText-len(ellipsis))

	envelopes := make([]Envelope, 0, len(events)*len(h.cfg.Consumers))
	for _, event := range events {
		for _, consumer := range h.cfg.Consumers {
			e := Envelope{
				Consumer:    consumer,
				Topic:       consumer,
				Message:     message.NewMessage(event.id, event.body),
				ContentType: contentType,
			}
			e.Message.SetContext(request.http.Context())

			if h.cfg.Describe != nil {
				h.cfg.Describe(request.rewound(), &e)
			}

			envelopes = append(envelopes, e)
		}
	}

	return envelopes
}

// commit stores the envelopes in a new transaction, and then the dead letters of their conflicts. The HTTP server cancels
// requestCtx when the sender disconnects, and commit then continues for disconnectGrace.
func (h *handler) commit(requestCtx context.Context, envelopes []Envelope, conflicts *Conflicts) ([]Result, error) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(requestCtx))
	defer cancel(nil)

	finished := ctx.Done()
	stopWatching := context.AfterFunc(requestCtx, func() {
		select {
		case <-time.After(disconnectGrace):
			cancel(errGraceExpired)
		case <-finished:
		}
	})
	defer stopWatching()

	// A deadline comes from the application, not from the sender, so it still applies. WithoutCancel has removed it.
	if deadline, ok := requestCtx.Deadline(); ok {
		var cancelDeadline context.CancelFunc
		ctx, cancelDeadline = context.WithDeadline(ctx, deadline)
		defer cancelDeadline()
	}

	results, err := h.store.AcceptOwn(ctx, envelopes)
	if err == nil {
		err = conflicts.bury(ctx, h.store)
	}
	if err != nil && errors.Is(context.Cause(ctx), errGraceExpired) {
		return nil, fmt.Errorf("%w: %w", errGraceExpired, err)
	}

	return results, err
}

// respondNotStored logs an error of commit, and responds to it.
func (h *handler) respondNotStored(w http.ResponseWriter, request readRequest, events []event, err error) {
	// A log line names a batch by its first event.
	id := events[0].id

	switch {
	case errors.Is(err, inbox.ErrNoMessageID):
		// Do not send err.Error() to the HTTP client: it suggests a change to the Go configuration.
		h.reject(w, request.http, *h.missingID(request.http, request.body, nil))

	case errors.Is(err, inbox.ErrInvalidMessageID), errors.Is(err, outboxstore.ErrInvalid):
		h.reject(w, request.http, rejection{
			status:   http.StatusBadRequest,
			reason:   "the event is invalid",
			response: err.Error(),
			eventID:  id,
			invalid:  err,
		})

	default:
		logWebhookAcceptFailed.LogRepeating(h.cfg.Logger, err, h.logFields(id))
		w.Header().Set("Retry-After", strconv.Itoa(int(h.cfg.RetryAfter.Seconds())))
		respond(w, http.StatusServiceUnavailable, "the event could not be stored; send it again")
	}
}
