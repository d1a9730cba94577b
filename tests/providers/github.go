package providers

import (
	"net/http"

	"github.com/google/go-github/v94/github"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

func gitHubConfig(secret string) inboxstore.WebhookConfig {
	return inboxstore.WebhookConfig{
		Verify: func(r *http.Request, body []byte) error {
			return github.ValidateSignature(r.Header.Get("X-Hub-Signature-256"), body, []byte(secret))
		},
		IDHeader: "X-GitHub-Delivery",
		Describe: func(r *http.Request, e *inboxstore.Envelope) {
			e.Message.Metadata.Set("event", github.WebHookType(r))
		},
		MaxBody: 25 << 20, // also pass inboxstore.MaxPayload(25 << 20) to inboxstore.New
	}
}
