package webhook_test

import (
	"errors"
	"io"
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func TestB1_WebhookCallsRespondAfterTheCommit(t *testing.T) {
	var store *recordingStore
	config := batchConfig()
	config.Respond = func(w http.ResponseWriter, r *http.Request, body []byte) {
		assert.Equal(t, 2, countAccepted(t, store, "billing"))

		sent, err := io.ReadAll(r.Body)
		assert.NoError(t, err)
		assert.Equal(t, body, sent)

		w.WriteHeader(http.StatusAccepted)
		_, _ = w.Write(body)
	}
	handler, store := newWebhook(t, config)

	for _, request := range []string{"new", "duplicate"} {
		response := serve(handler, postRequest("a=1 b=2"))

		assert.Equal(t, http.StatusAccepted, response.Code, request)
		assert.Equal(t, "a=1 b=2", response.Body.String(), request)
	}
}

func TestB1_WebhookNeverCallsRespondForAFailure(t *testing.T) {
	config := batchConfig()
	config.RefuseChanged = true
	config.Verify = func(_ *http.Request, body []byte) error {
		if string(body) == "forged=1" {
			return errors.New("forged")
		}
		return nil
	}
	config.Respond = func(http.ResponseWriter, *http.Request, []byte) { t.Error("Respond was called") }

	handler, store := newWebhook(t, config)
	down, err := inboxstore.Webhook(unavailableStore{store.Store}, config)
	require.NoError(t, err)

	assert.Equal(t, http.StatusUnauthorized, serve(handler, postRequest("forged=1")).Code)
	assert.Equal(t, http.StatusBadRequest, serve(handler, postRequest("=1")).Code)
	assert.Equal(t, http.StatusConflict, serve(handler, postRequest("a=1 a=changed")).Code)
	assert.Equal(t, http.StatusServiceUnavailable, serve(down, postRequest("b=1")).Code)
}

func TestB1_WebhookAnswersOnlyAVerifiedChallenge(t *testing.T) {
	config := batchConfig()
	config.Verify = func(r *http.Request, _ []byte) error {
		if r.Header.Get("Signature") != "valid" {
			return errors.New("forged")
		}
		return nil
	}
	config.Split = func(*http.Request, []byte) ([][]byte, error) { return nil, nil }
	config.Respond = func(w http.ResponseWriter, _ *http.Request, body []byte) { _, _ = w.Write(body) }

	// Any attempt to store the challenge would fail with 503.
	handler, err := inboxstore.Webhook(unavailableStore{inboxstore.New(testdb.New(t).Work)}, config)
	require.NoError(t, err)

	forged := serve(handler, postRequest("challenge"))
	assert.Equal(t, http.StatusUnauthorized, forged.Code)
	assert.NotContains(t, forged.Body.String(), "challenge")

	request := postRequest("challenge")
	request.Header.Set("Signature", "valid")
	verified := serve(handler, request)
	assert.Equal(t, http.StatusOK, verified.Code)
	assert.Equal(t, "challenge", verified.Body.String())
}
