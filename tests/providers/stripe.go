package providers

import (
	"encoding/json"
	"net/http"

	"github.com/stripe/stripe-go/v87/webhook"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

func stripeConfig(signingSecret string) inboxstore.WebhookConfig {
	return inboxstore.WebhookConfig{
		Verify: func(r *http.Request, body []byte) error {
			return webhook.ValidatePayload(body, r.Header.Get("Stripe-Signature"), signingSecret)
		},
		ID: func(_ *http.Request, body []byte) (string, error) {
			var event struct{ ID string }
			err := json.Unmarshal(body, &event)
			return event.ID, err
		},
		Describe: func(_ *http.Request, e *inboxstore.Envelope) {
			e.IdempotencyKey = e.Message.UUID // a resend can have another pending_webhooks
		},
	}
}
