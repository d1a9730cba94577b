package webhook_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// unavailableStore is a store whose database is unavailable.
type unavailableStore struct{ *inboxstore.Store }

func (unavailableStore) AcceptOwn(context.Context, ...inboxstore.Envelope) ([]inboxstore.Result, error) {
	return nil, errors.New("connection refused")
}

// trustAll is a Verify function that accepts every request.
func trustAll(*http.Request, []byte) error { return nil }

// postRequest returns a webhook request without headers.
func postRequest(body string) *http.Request {
	return httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body))
}

// serve returns the handler's response to a request.
func serve(handler http.Handler, request *http.Request) *httptest.ResponseRecorder {
	response := httptest.NewRecorder()
	handler.ServeHTTP(response, request)
	return response
}

// The response tells the sender whether to retry the request.
func TestB1_WebhookAnswers(t *testing.T) {
	store := inboxstore.New(testdb.New(t).Work)
	config := inboxstore.WebhookConfig{Consumers: []string{"billing", "audit"}, IDHeader: "Webhook-Id", MaxBody: 20}
	config.Verify = func(r *http.Request, _ []byte) error {
		if r.Header.Get("Signature") == "forged" {
			return errors.New("forged")
		}
		return nil
	}

	good, err := inboxstore.Webhook(store, config)
	require.NoError(t, err)

	config.RefuseChanged = true
	strict, err := inboxstore.Webhook(store, config)
	require.NoError(t, err)

	down, err := inboxstore.Webhook(unavailableStore{store}, config)
	require.NoError(t, err)

	// The requests are sent in order to one store.
	for _, test := range []struct {
		name, method, id, body, signature string
		handler                           http.Handler
		status                            int
		says                              string
	}{
		{name: "new", method: http.MethodPost, id: "a", body: "{}", handler: good, status: 200},
		{
			name:    "again",
			method:  http.MethodPost,
			id:      "a",
			body:    "{}",
			handler: good,
			status:  200,
		},
		{
			name:    "another body",
			method:  http.MethodPost,
			id:      "a",
			body:    "[]",
			handler: good,
			status:  200,
		},
		{
			name:    "another body, refused",
			method:  http.MethodPost,
			id:      "a",
			body:    "[]",
			handler: strict,
			status:  409,
			says:    "another event",
		},
		{name: "no id", method: http.MethodPost, body: "{}", handler: good, status: 400, says: "has no valid ID"},
		{
			name:    "long id",
			method:  http.MethodPost,
			id:      strings.Repeat("x", 256),
			body:    "{}",
			handler: good,
			status:  400,
			says:    "256 bytes, at most 255",
		},
		{
			name:    "long body",
			method:  http.MethodPost,
			id:      "b",
			body:    strings.Repeat("x", 21),
			handler: good,
			status:  413,
			says:    "more than 20 bytes",
		},
		{
			name:      "forged",
			method:    http.MethodPost,
			id:        "c",
			body:      "{}",
			signature: "forged",
			handler:   good,
			status:    401,
			says:      "verified",
		},
		{name: "get", method: http.MethodGet, id: "d", handler: good, status: 405, says: "POST"},
		{
			name:    "away",
			method:  http.MethodPost,
			id:      "e",
			body:    "{}",
			handler: down,
			status:  503,
			says:    "send it again",
		},
	} {
		request := httptest.NewRequest(test.method, "/", strings.NewReader(test.body))
		request.Header.Set("Webhook-Id", test.id)
		request.Header.Set("Signature", test.signature)
		response := serve(test.handler, request)
		require.Equal(t, test.status, response.Code, test.name)
		require.Contains(t, response.Body.String(), test.says, test.name)
		require.Equal(t, test.status == 200, response.Body.Len() == 0, test.name)
		require.Equal(t, test.status == 503, response.Header().Get("Retry-After") == "10", test.name)
	}

	for _, consumer := range config.Consumers {
		stored, err := store.Stored(t.Context(), consumer)
		require.NoError(t, err)
		require.Equal(t, inboxstore.Stored{Accepted: 1, Dead: 1}, stored, "the changed body is a dead letter")
	}
}

// recordingStore is a store that records the envelopes of the last call.
type recordingStore struct {
	*inboxstore.Store
	last []inboxstore.Envelope
}

func (r *recordingStore) AcceptOwn(ctx context.Context, envelopes ...inboxstore.Envelope) ([]inboxstore.Result, error) {
	r.last = envelopes
	return r.Store.AcceptOwn(ctx, envelopes...)
}

// The ID can come from the body, and the ordering key from the request. An interrupted request or a
// body without an ID stores nothing.
func TestB1_WebhookIDFromTheBody(t *testing.T) {
	store := &recordingStore{Store: inboxstore.New(testdb.New(t).Work)}
	handler, err := inboxstore.Webhook(store, inboxstore.WebhookConfig{
		Consumers: []string{"billing"},
		Verify:    trustAll,
		Describe:  func(r *http.Request, e *inboxstore.Envelope) { e.OrderingKey = r.URL.Query().Get("customer") },
		ID: func(_ *http.Request, body []byte) (string, error) {
			id, found := strings.CutPrefix(string(body), "id=")
			if !found {
				return "", errors.New("secret detail")
			}
			return id, nil
		},
	})
	require.NoError(t, err)

	for _, test := range []struct {
		body   io.Reader
		status int
		says   string
	}{
		{body: strings.NewReader("id=a"), status: 200},
		{body: strings.NewReader("id=a"), status: 200},
		{body: strings.NewReader("{}"), status: 400, says: "has no valid ID"},
		{body: iotest.ErrReader(io.ErrUnexpectedEOF), status: 400, says: "could not be read"},
	} {
		response := serve(handler, httptest.NewRequest(http.MethodPost, "/?customer=7", test.body))
		require.Equal(t, test.status, response.Code, test.says)
		require.Contains(t, response.Body.String(), test.says)
		require.NotContains(t, response.Body.String(), "secret")
	}

	require.Len(t, store.last, 1)
	require.Equal(t, "7", store.last[0].OrderingKey)

	stored, err := store.Stored(t.Context(), "billing")
	require.NoError(t, err)
	require.Equal(t, inboxstore.Stored{Accepted: 1}, stored)
}

// An event that is resent with a new ID and body is a duplicate if its idempotency key matches.
// Rejecting it as changed would make the sender retry for days.
func TestB1_A2_WebhookKnowsABusinessKey(t *testing.T) {
	handler, store := newWebhook(t, inboxstore.WebhookConfig{
		Consumers:     []string{"billing"},
		Verify:        trustAll,
		IDHeader:      "Webhook-Id",
		Describe:      func(r *http.Request, e *inboxstore.Envelope) { e.IdempotencyKey = r.Header.Get("Order-Id") },
		RefuseChanged: true,
	})

	for _, test := range []struct {
		id, key, body string
		status        int
		says          string
	}{
		{id: "a", key: "7", body: "event a", status: 200},
		{id: "b", key: "7", body: "event b", status: 200},
		{id: "a", key: "7", body: "event c", status: 200},
		{id: "a", key: "8", body: "event a", status: 409, says: "another event"},
	} {
		request := postRequest(test.body)
		request.Header.Set("Webhook-Id", test.id)
		request.Header.Set("Order-Id", test.key)
		response := serve(handler, request)
		require.Equal(t, test.status, response.Code, test.body)
		require.Contains(t, response.Body.String(), test.says, test.body)
		require.Equal(t, 1, countAccepted(t, store, "billing"), test.body)
	}
}

// Webhook names all invalid fields in one error.
func TestD4_WebhookConfigFaults(t *testing.T) {
	_, err := inboxstore.Webhook(nil, inboxstore.WebhookConfig{MaxBody: -1, RetryAfter: 1})

	for _, part := range []string{
		"Consumers is empty",
		"IDHeader and ID",
		"Verify is nil",
		"MaxBody is -1",
		"RetryAfter is 1ns",
		"store is nil",
	} {
		require.ErrorContains(t, err, part)
	}
}
