package inboxstore_test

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
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// away is a store whose database is unavailable.
type away struct{ *inboxstore.Memory }

func (away) AcceptOwn(context.Context, ...inboxstore.Envelope) ([]inboxstore.Result, error) {
	return nil, errors.New("connection refused")
}

// The response tells the sender whether to retry the request.
func TestB1_WebhookAnswers(t *testing.T) {
	memory := inboxstore.NewMemory(uow.NewMemory())
	config := inboxstore.WebhookConfig{Consumers: []string{"billing", "audit"}, IDHeader: "Webhook-Id", MaxBody: 20}
	config.Verify = func(r *http.Request, _ []byte) error {
		if r.Header.Get("Signature") == "forged" {
			return errors.New("forged")
		}
		return nil
	}

	good, err := inboxstore.Webhook(memory, config)
	require.NoError(t, err)
	config.RefuseChanged = true
	strict, err := inboxstore.Webhook(memory, config)
	require.NoError(t, err)

	down, err := inboxstore.Webhook(away{memory}, config)
	require.NoError(t, err)

	for _, test := range []struct {
		name, method, id, body, signature string
		handler                           http.Handler
		status                            int
		says                              string
	}{
		{"new", http.MethodPost, "a", "{}", "", good, 200, "accepted"},
		{"again", http.MethodPost, "a", "{}", "", good, 200, "already accepted"},
		{"another body", http.MethodPost, "a", "[]", "", good, 200, "already accepted"},
		{"another body, refused", http.MethodPost, "a", "[]", "", strict, 409, "another event"},
		{"no id", http.MethodPost, "", "{}", "", good, 400, "has no valid ID"},
		{"long id", http.MethodPost, strings.Repeat("x", 256), "{}", "", good, 400, "256 bytes, at most 255"},
		{"long body", http.MethodPost, "b", strings.Repeat("x", 21), "", good, 413, "more than 20 bytes"},
		{"forged", http.MethodPost, "c", "{}", "forged", good, 401, "verified"},
		{"get", http.MethodGet, "d", "", "", good, 405, "POST"},
		{"away", http.MethodPost, "e", "{}", "", down, 503, "send it again"},
	} {
		request := httptest.NewRequest(test.method, "/", strings.NewReader(test.body))
		request.Header.Set("Webhook-Id", test.id)
		request.Header.Set("Signature", test.signature)
		response := httptest.NewRecorder()

		test.handler.ServeHTTP(response, request)
		require.Equal(t, test.status, response.Code, test.name)
		require.Contains(t, response.Body.String(), test.says, test.name)
		require.Equal(t, test.status == 503, response.Header().Get("Retry-After") == "10", test.name)
	}

	for _, consumer := range config.Consumers {
		stored, err := memory.Stored(t.Context(), consumer)
		require.NoError(t, err)
		require.Equal(t, inboxstore.Stored{Accepted: 1}, stored)
	}
}

// recording is a store that records the envelopes of the last call.
type recording struct {
	*inboxstore.Memory
	last []inboxstore.Envelope
}

func (r *recording) AcceptOwn(ctx context.Context, envelopes ...inboxstore.Envelope) ([]inboxstore.Result, error) {
	r.last = envelopes
	return r.Memory.AcceptOwn(ctx, envelopes...)
}

// The ID can come from the body, and the ordering key from the request. An interrupted request or a
// body without an ID stores nothing.
func TestB1_WebhookIDFromTheBody(t *testing.T) {
	memory := &recording{Memory: inboxstore.NewMemory(uow.NewMemory())}
	handler, err := inboxstore.Webhook(memory, inboxstore.WebhookConfig{
		Consumers: []string{"billing"},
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
		{strings.NewReader("id=a"), 200, "accepted"},
		{strings.NewReader("id=a"), 200, "already accepted"},
		{strings.NewReader("{}"), 400, "has no valid ID"},
		{iotest.ErrReader(io.ErrUnexpectedEOF), 400, "could not be read"},
	} {
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/?customer=7", test.body))
		require.Equal(t, test.status, response.Code, test.says)
		require.Contains(t, response.Body.String(), test.says)
		require.NotContains(t, response.Body.String(), "secret")
	}

	require.Len(t, memory.last, 1)
	require.Equal(t, "7", memory.last[0].OrderingKey)

	stored, err := memory.Stored(t.Context(), "billing")
	require.NoError(t, err)
	require.Equal(t, inboxstore.Stored{Accepted: 1}, stored)
}

// An event that is resent with a new ID and body is a duplicate if its idempotency key matches.
// Rejecting it as changed would make the sender retry for days.
func TestB1_A2_WebhookKnowsABusinessKey(t *testing.T) {
	handler, err := inboxstore.Webhook(inboxstore.NewMemory(uow.NewMemory()), inboxstore.WebhookConfig{
		Consumers: []string{"billing"}, IDHeader: "Webhook-Id",
		Describe: func(r *http.Request, e *inboxstore.Envelope) { e.IdempotencyKey = r.Header.Get("Order-Id") }, RefuseChanged: true,
	})
	require.NoError(t, err)

	for _, test := range []struct {
		id, body string
		status   int
		says     string
	}{
		{"a", "event a", 200, "accepted"}, {"b", "event b", 200, "already accepted"}, {"a", "event c", 409, "another event"},
	} {
		request := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(test.body))
		request.Header.Set("Webhook-Id", test.id)
		request.Header.Set("Order-Id", "7")
		response := httptest.NewRecorder()

		handler.ServeHTTP(response, request)
		require.Equal(t, test.status, response.Code, test.body)
		require.Contains(t, response.Body.String(), test.says, test.body)
	}
}

// Webhook names all invalid fields in one error.
func TestD4_WebhookConfigFaults(t *testing.T) {
	_, err := inboxstore.Webhook(nil, inboxstore.WebhookConfig{MaxBody: -1, RetryAfter: 1})
	for _, part := range []string{"Consumers is empty", "IDHeader and ID", "MaxBody is -1", "RetryAfter is 1ns", "store is nil"} {
		require.ErrorContains(t, err, part)
	}
}
