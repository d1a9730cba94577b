package webhook_test

import (
	"net/http"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

func TestB1_RejectionSaysWhatTheWebhookAccepts(t *testing.T) {
	handler, _ := newWebhook(t, inboxstore.WebhookConfig{
		Consumers: []string{"billing"},
		IDHeader:  "Event-Id",
		Verify:    trustAll,
		Logger:    watermill.NopLogger{},
	})

	t.Run("the method", func(t *testing.T) {
		request := postRequest("{}")
		request.Method = http.MethodGet

		require.Equal(t, http.MethodPost, serve(handler, request).Header().Get("Allow"))
	})

	t.Run("the encodings", func(t *testing.T) {
		request := postRequest("{}")
		request.Header.Set("Content-Encoding", "br")

		require.Equal(t, "gzip, deflate", serve(handler, request).Header().Get("Accept-Encoding"))
	})

	// A rejection can quote the request, so no browser may take it for HTML.
	t.Run("as plain text", func(t *testing.T) {
		header := serve(handler, postRequest("{}")).Header()

		require.Equal(t, "text/plain; charset=utf-8", header.Get("Content-Type"))
		require.Equal(t, "nosniff", header.Get("X-Content-Type-Options"))
	})
}
