package providers

import (
	"net/http"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// mount serves a provider's webhook at path, and stores its events for the consumer.
func mount(mux *http.ServeMux, path, consumer string, config inboxstore.WebhookConfig,
	inboxStore *inboxstore.Store, logger watermill.LoggerAdapter,
) error {
	config.Consumers = []string{consumer}
	config.Logger = logger

	handler, err := inboxstore.Webhook(inboxStore, config)
	if err != nil {
		return err
	}

	mux.Handle(path, handler)
	return nil
}
