package storetest_test

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/storetest"
)

func TestWebhook(t *testing.T) {
	for _, d := range databases {
		if d.name != "sqlite" && d.name != "pgx least privileges" {
			continue // only the database matters here
		}

		t.Run(d.name, func(t *testing.T) {
			t.Parallel()

			open := d.prepare(t)
			storetest.Webhook(t, func(t testing.TB) storetest.WebhookStore { return inboxstore.New(open(t)) })
		})
	}
}

func TestB3_WebhookStoresABatchAtItsLimit(t *testing.T) {
	t.Parallel()

	const limit = 10_000
	store := inboxstore.New(database{driver: "pgx", dialect: dialect.Postgres}.prepare(t)(t))
	webhook, err := inboxstore.Webhook(store, inboxstore.WebhookConfig{
		Consumers: []string{"billing"},
		Verify:    func(*http.Request, []byte) error { return nil },
		Split:     func(_ *http.Request, body []byte) ([][]byte, error) { return bytes.Fields(body), nil },
		ID:        func(_ *http.Request, event []byte) (string, error) { return string(event), nil },
	})
	require.NoError(t, err)

	var body bytes.Buffer
	for i := range limit {
		fmt.Fprintln(&body, i)
	}

	response := httptest.NewRecorder()
	webhook.ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/", &body))

	require.Equal(t, http.StatusOK, response.Code)
	stored, err := store.Stored(t.Context(), "billing")
	require.NoError(t, err)
	require.Equal(t, inboxstore.Stored{Accepted: limit}, stored)
}
