package providers

import (
	"net/http"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// withFormerAdyenIDs gives an event its former ID if the consumer has a record of that ID.
func withFormerAdyenIDs(config inboxstore.WebhookConfig, consumer string, inboxStore *inboxstore.Store) inboxstore.WebhookConfig {
	newID := config.ID
	config.ID = func(r *http.Request, body []byte) (string, error) {
		item, err := parseAdyen(body)
		if err != nil {
			return "", err
		}

		formerID := item.EventCode + " " + item.PspReference + " " + item.Success // as your endpoint built it
		found, err := inboxStore.Find(r.Context(), inboxstore.Lookup{Consumer: consumer, MessageID: formerID})
		if err != nil {
			return "", err // the response is 400, and Adyen resends the event
		}
		if len(found) > 0 {
			return formerID, nil
		}

		return newID(r, body)
	}
	return config
}
