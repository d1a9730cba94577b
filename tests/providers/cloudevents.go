package providers

import (
	"crypto/subtle"
	"errors"
	"net/http"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

func cloudEventsConfig(token string) inboxstore.WebhookConfig {
	return inboxstore.WebhookConfig{
		Verify: func(r *http.Request, _ []byte) error {
			sent, inHeader := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
			if !inHeader {
				sent = r.URL.Query().Get("access_token")
			}

			if sent == "" || subtle.ConstantTimeCompare([]byte(sent), []byte(token)) != 1 {
				return errors.New("invalid token")
			}
			return nil
		},
		ID: inboxstore.CloudEventID,
		Describe: func(r *http.Request, e *inboxstore.Envelope) {
			e.IdempotencyKey = e.Message.UUID // a resend in the other mode has another body

			for name := range r.Header {
				if key := strings.ToLower(name); strings.HasPrefix(key, "ce-") {
					e.Message.Metadata.Set(key, r.Header.Get(name))
				}
			}
		},
		Respond: func(w http.ResponseWriter, _ *http.Request, _ []byte) {
			w.Header().Set("Cache-Control", "private") // the URL can contain the token
			w.WriteHeader(http.StatusAccepted)         // stored, but not processed yet
		},
	}
}
