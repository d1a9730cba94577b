package webhook

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/jsonedit"
)

// This file responds to the requests that a webhook rejects without storing anything, and logs them.
//
// The errors of Verify, Split and ID are neither sent nor logged. They can quote the body, a secret, or the signature
// that would have been valid.

// rejection describes why a webhook rejects a request.
type rejection struct {
	status int

	// reason is logged, and is the default text of the response. It must contain nothing from the request. Lines are
	// summarized per reason, so a sender that could vary it could flood the log.
	reason string

	// The other fields are optional.
	response string // replaces reason in the response, and is not logged
	eventID  string
	invalid  error // the store's validation error, which is logged
}

// reject logs the rejection and writes its response.
func (h *handler) reject(w http.ResponseWriter, r *http.Request, rejected rejection) {
	// The ID tells an operator which event to resend. An ID in a header is known even if the body is unreadable.
	fields := h.logFields(cmp.Or(rejected.eventID, h.headerID(r)))
	fields["status"] = rejected.status
	fields["reason"] = rejected.reason
	if rejected.invalid != nil {
		fields["error"] = rejected.invalid.Error()
	}
	logWebhookRequestRejected.LogRepeating(h.cfg.Logger, errors.New(rejected.reason), fields)

	respond(w, rejected.status, cmp.Or(rejected.response, rejected.reason))
}

// rejectBody responds to an error of readBody.
func (h *handler) rejectBody(w http.ResponseWriter, r *http.Request, err error) {
	var tooLong *http.MaxBytesError
	switch {
	case errors.As(err, &tooLong):
		reason := fmt.Sprintf("the body has more than %d bytes", h.cfg.MaxBody)
		h.reject(w, r, rejection{status: http.StatusRequestEntityTooLarge, reason: reason})

	case errors.Is(err, errUnsupportedEncoding), errors.Is(err, errTooManyEncodings):
		w.Header().Set("Accept-Encoding", "gzip, deflate")
		h.reject(w, r, rejection{status: http.StatusUnsupportedMediaType, reason: err.Error()})

	case errors.Is(err, errBodyConsumed):
		// This is usually the application's bug, so it has a separate log line. But a sender can cause it too.
		logWebhookBodyConsumed.LogRepeating(h.cfg.Logger, err, nil)
		respond(w, http.StatusInternalServerError, err.Error())

	default:
		h.reject(w, r, rejection{status: http.StatusBadRequest, reason: "the body could not be read"})
	}
}

// tooManyEvents returns the rejection of a batch that exceeds maxEvents.
func tooManyEvents() *rejection {
	return &rejection{
		status: http.StatusRequestEntityTooLarge,
		reason: fmt.Sprintf("the request has more than %d events", maxEvents),
	}
}

// missingID returns the rejection of an event without an ID. idErr is the error of [inboxstore.WebhookConfig.ID], or nil if the
// store has rejected an empty ID. The response quotes a JSON syntax error, but only if the body itself is invalid JSON.
func (h *handler) missingID(r *http.Request, body []byte, idErr error) *rejection {
	rejected := &rejection{status: http.StatusBadRequest, reason: "the event has no valid ID"}

	var syntax *json.SyntaxError
	switch {
	case errors.Is(idErr, errCloudEventBatch): // the library's own error, so its text is safe
		rejected.reason = errCloudEventBatch.Error()

	case errors.As(idErr, &syntax) && !json.Valid(body):
		rejected.response = "the body is invalid JSON: " + syntax.Error()

	case h.cfg.ID != nil && declaresJSON(r): // cfg.ID may have replaced or ignored its decoder's error
		if err := json.Unmarshal(jsonedit.ToUTF8(body), new(json.RawMessage)); err != nil {
			rejected.response = rejected.reason + ", and its body is invalid JSON: " + err.Error()
		}
	}

	return rejected
}
