package webhook_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func TestB1_WebhookNamesInvalidJSON(t *testing.T) {
	store := inboxstore.New(testdb.New(t).Work)

	// reject posts a body that the webhook must reject, and returns the text of the response.
	reject := func(cfg inboxstore.WebhookConfig, contentType, body string) string {
		cfg.Consumers = []string{"billing"}
		cfg.Verify = trustAll
		handler, err := inboxstore.Webhook(store, cfg)
		require.NoError(t, err)

		request := postRequest(body)
		request.Header.Set("Content-Type", contentType)
		response := serve(handler, request)
		require.Equal(t, http.StatusBadRequest, response.Code)
		require.NotContains(t, response.Body.String(), "private")

		return response.Body.String()
	}

	const (
		structured = "application/cloudevents+json; charset=utf-8"
		noID       = "the event has no valid ID\n"
	)

	configs := map[string]inboxstore.WebhookConfig{
		"CloudEventID": {ID: inboxstore.CloudEventID},
		"wrapped error": {ID: func(r *http.Request, _ []byte) (string, error) {
			return "", fmt.Errorf("private: %w", json.NewDecoder(r.Body).Decode(new(any)))
		}},
		"replaced error": {ID: func(*http.Request, []byte) (string, error) { return "", errors.New("private") }},
		"ignored error":  {ID: func(*http.Request, []byte) (string, error) { return "", nil }},
	}

	for name, cfg := range configs {
		for _, body := range []string{`{"id":"1",}`, `{"id":"1"`, `{'id':'1'}`, `{}{}`, "", "\xff\xfe{\x00"} {
			require.Contains(t, reject(cfg, structured, body), "invalid JSON: ", "%s: %q", name, body)
		}
		for _, body := range []string{`{}`, `{"id":1}`} {
			require.Equal(t, noID, reject(cfg, structured, body), name)
		}
	}

	require.Contains(t, reject(configs["wrapped error"], "text/plain", "{,}"), "invalid JSON: invalid character ','")
	require.Equal(t, noID, reject(configs["replaced error"], "text/xml", "<event/>"))
	require.Equal(t, noID, reject(configs["CloudEventID"], structured, "\ufeff{}"))
	require.Equal(t, noID, reject(inboxstore.WebhookConfig{IDHeader: "Webhook-Id"}, structured, "{,}"))
}
