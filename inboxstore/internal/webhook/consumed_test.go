package webhook_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// webhookEvent is the content of a request.
type webhookEvent struct {
	contentType, encoding, body string
	chunked                     bool // sent without a Content-Length
}

var (
	jsonEvent      = webhookEvent{contentType: "application/json", body: `{"order":1}` + "\n"}
	formEvent      = webhookEvent{contentType: "application/x-www-form-urlencoded", body: "order=1&amount=20"}
	multipartEvent = webhookEvent{
		contentType: "multipart/form-data; boundary=edge",
		// The second part is larger than the buffer of a multipart reader.
		body: "--edge\r\nContent-Disposition: form-data; name=order\r\n\r\n1\r\n" +
			"--edge\r\nContent-Disposition: form-data; name=note\r\n\r\n" +
			strings.Repeat("x", 10_000) + "\r\n--edge--\r\n",
	}
)

func (e webhookEvent) gzipped(t *testing.T) webhookEvent {
	e.encoding = "gzip"
	e.body = compressed(t, e.body, gzipped)
	return e
}

// webhookResult is what a request has caused.
type webhookResult struct {
	status       int
	stored       []inboxstore.Envelope
	loggedErrors int
}

// postBehind sends an event to a server that runs before and then the webhook.
func postBehind(t *testing.T, before func(*http.Request), e webhookEvent) webhookResult {
	store := &recordingStore{Store: inboxstore.New(testdb.New(t).Work)}
	logger := watermill.NewCaptureLogger()
	handler, err := inboxstore.Webhook(store, inboxstore.WebhookConfig{
		Consumers: []string{"billing"},
		Verify:    trustAll,
		IDHeader:  "Webhook-Id",
		Logger:    logger,
	})
	require.NoError(t, err)

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		before(r)
		handler.ServeHTTP(w, r)
	}))
	defer server.Close()

	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, server.URL, strings.NewReader(e.body))
	require.NoError(t, err)
	request.Header = http.Header{"Webhook-Id": {"a"}, "Content-Type": {e.contentType}, "Content-Encoding": {e.encoding}}

	if e.chunked {
		request.ContentLength = -1
	}

	response, err := server.Client().Do(request)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	server.Close() // waits for the handler

	return webhookResult{
		status:       response.StatusCode,
		stored:       store.last,
		loggedErrors: len(logger.Captured()[watermill.ErrorLogLevel]),
	}
}

func readFirst(n int64) func(*http.Request) {
	return func(r *http.Request) { _, _ = io.CopyN(io.Discard, r.Body, n) }
}

func parseForm(r *http.Request) { _ = r.FormValue("order") }

// decompress leaves ContentLength unchanged, as many middlewares do.
func decompress(r *http.Request) {
	r.Body, _ = gzip.NewReader(r.Body)
	r.Header.Del("Content-Encoding")
}

// restoring runs fn on a copy of the body.
func restoring(fn func(*http.Request)) func(*http.Request) {
	return func(r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		fn(r)
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
}

// B1: an event whose body other code has read is not stored, and the status makes its sender retry.
func TestB1_WebhookRejectsAConsumedBody(t *testing.T) {
	// Some partial reads can be detected only by comparing the body with its Content-Length.
	both := []bool{false, true}
	withLength := []bool{false}
	for _, test := range []struct {
		name    string
		event   webhookEvent
		before  func(*http.Request)
		chunked []bool
	}{
		{name: "read", event: jsonEvent, before: readFirst(1 << 20), chunked: both},
		{name: "read while compressed", event: jsonEvent.gzipped(t), before: readFirst(1 << 20), chunked: both},
		{
			name:    "read up to the final newline",
			event:   jsonEvent,
			before:  readFirst(int64(len(jsonEvent.body) - 1)),
			chunked: both,
		},
		{
			name:    "decoded",
			event:   jsonEvent,
			before:  func(r *http.Request) { _ = json.NewDecoder(r.Body).Decode(new(any)) },
			chunked: both,
		},
		{name: "closed", event: jsonEvent, before: func(r *http.Request) { _ = r.Body.Close() }, chunked: both},
		{name: "removed", event: jsonEvent, before: func(r *http.Request) { r.Body = nil }, chunked: both},
		{name: "form parsed", event: formEvent, before: parseForm, chunked: both},
		{
			name:    "form decompressed and parsed",
			event:   formEvent.gzipped(t),
			before:  func(r *http.Request) { decompress(r); parseForm(r) },
			chunked: both,
		},
		{name: "multipart form parsed", event: multipartEvent, before: parseForm, chunked: both},
		{
			name:  "first part read",
			event: multipartEvent,
			before: func(r *http.Request) {
				parts, _ := r.MultipartReader()
				_, _ = parts.NextPart()
			},
			chunked: both,
		},
		{name: "first byte read", event: formEvent, before: readFirst(1), chunked: withLength},
		{name: "first byte of JSON read", event: jsonEvent, before: readFirst(1), chunked: both},
		{
			name:    "JSON read up to a value",
			event:   webhookEvent{body: `12345`},
			before:  readFirst(2),
			chunked: withLength,
		},
		{
			name:    "partly restored",
			event:   jsonEvent,
			before:  func(r *http.Request) { r.Body = io.NopCloser(io.LimitReader(r.Body, 5)) },
			chunked: withLength,
		},
	} {
		for _, chunked := range test.chunked {
			t.Run(fmt.Sprintf("%s, chunked=%t", test.name, chunked), func(t *testing.T) {
				event := test.event
				event.chunked = chunked

				got := postBehind(t, test.before, event)

				require.Equal(t, http.StatusInternalServerError, got.status)
				assert.Empty(t, got.stored)
				assert.Equal(t, 1, got.loggedErrors)
			})
		}
	}
}

// B1: a middleware can read the body if it restores it, and can decompress it. The compressed events are
// longer than their content.
func TestB1_WebhookAcceptsARestoredBody(t *testing.T) {
	nothing := func(*http.Request) {}

	for _, test := range []struct {
		name   string
		event  webhookEvent
		before func(*http.Request)
		want   string
	}{
		{name: "untouched", event: formEvent, before: nothing, want: formEvent.body},
		{name: "empty", event: webhookEvent{}, before: parseForm, want: ""},
		{
			name:   "JSON lines",
			event:  webhookEvent{contentType: "application/json", body: "{}\n[]"},
			before: nothing,
			want:   "{}\n[]",
		},
		{
			name:   "JSON with a byte order mark",
			event:  webhookEvent{contentType: "application/json", body: "\ufeff{}"},
			before: nothing,
			want:   "\ufeff{}",
		},
		{name: "empty and compressed", event: webhookEvent{}.gzipped(t), before: nothing, want: ""},
		{name: "JSON ignored by the form parser", event: jsonEvent, before: parseForm, want: jsonEvent.body},
		{name: "form restored", event: formEvent, before: restoring(parseForm), want: formEvent.body},
		{
			name:   "multipart form restored",
			event:  multipartEvent,
			before: restoring(parseForm),
			want:   multipartEvent.body,
		},
		{name: "decompressed as a stream", event: formEvent.gzipped(t), before: decompress, want: formEvent.body},
		{
			name:   "JSON decompressed into memory",
			event:  jsonEvent.gzipped(t),
			before: func(r *http.Request) { decompress(r); restoring(nothing)(r) },
			want:   jsonEvent.body,
		},
		{
			name:  "form decompressed into memory",
			event: formEvent.gzipped(t),
			before: func(r *http.Request) {
				decompress(r)
				restoring(parseForm)(r)
				r.ContentLength = -1
			},
			want: formEvent.body,
		},
	} {
		for _, chunked := range []bool{false, true} {
			if chunked && test.event.body == "" {
				continue // indistinguishable from a consumed body
			}

			t.Run(fmt.Sprintf("%s, chunked=%t", test.name, chunked), func(t *testing.T) {
				event := test.event
				event.chunked = chunked

				got := postBehind(t, test.before, event)

				require.Equal(t, http.StatusOK, got.status)
				assert.Equal(t, test.want, string(got.stored[0].Message.Payload))
				assert.Zero(t, got.loggedErrors)
			})
		}
	}
}
