package inboxstore_test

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
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// webhookEvent is the content of a request.
type webhookEvent struct{ contentType, encoding, body string }

var (
	jsonEvent      = webhookEvent{contentType: "application/json", body: `{"order":1}` + "\n"}
	formEvent      = webhookEvent{contentType: "application/x-www-form-urlencoded", body: "order=1&amount=20"}
	multipartEvent = webhookEvent{
		contentType: "multipart/form-data; boundary=edge",
		// The second part is larger than the buffer of a multipart reader.
		body: "--edge\r\nContent-Disposition: form-data; name=order\r\n\r\n1\r\n" +
			"--edge\r\nContent-Disposition: form-data; name=note\r\n\r\n" + strings.Repeat("x", 10_000) + "\r\n--edge--\r\n",
	}
)

func (e webhookEvent) gzipped(t *testing.T) webhookEvent {
	e.encoding = "gzip"
	e.body = compressed(t, e.body, gzipped)
	return e
}

// postBehind sends an event to a server that runs before and then the webhook.
func postBehind(t *testing.T, before func(*http.Request), e webhookEvent, chunked bool) (status int, stored []inboxstore.Envelope, logged int) {
	memory := &recording{Memory: inboxstore.NewMemory(uow.NewMemory())}
	logger := watermill.NewCaptureLogger()
	handler, err := inboxstore.Webhook(memory, inboxstore.WebhookConfig{Consumers: []string{"billing"}, IDHeader: "Webhook-Id", Logger: logger})
	require.NoError(t, err)

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		before(r)
		handler.ServeHTTP(w, r)
	}))
	defer server.Close()

	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, server.URL, strings.NewReader(e.body))
	require.NoError(t, err)
	request.Header = http.Header{"Webhook-Id": {"a"}, "Content-Type": {e.contentType}, "Content-Encoding": {e.encoding}}

	if chunked {
		request.ContentLength = -1
	}

	response, err := server.Client().Do(request)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	server.Close() // waits for the handler

	return response.StatusCode, memory.last, len(logger.Captured()[watermill.ErrorLogLevel])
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
	both := []bool{false, true}
	withLength := []bool{false}
	for _, test := range []struct {
		name    string
		event   webhookEvent
		before  func(*http.Request)
		chunked []bool
	}{
		{"read", jsonEvent, readFirst(1 << 20), both},
		{"read while compressed", jsonEvent.gzipped(t), readFirst(1 << 20), both},
		{"read up to the final newline", jsonEvent, readFirst(int64(len(jsonEvent.body) - 1)), both},
		{"decoded", jsonEvent, func(r *http.Request) { _ = json.NewDecoder(r.Body).Decode(new(any)) }, both},
		{"closed", jsonEvent, func(r *http.Request) { _ = r.Body.Close() }, both},
		{"removed", jsonEvent, func(r *http.Request) { r.Body = nil }, both},
		{"form parsed", formEvent, parseForm, both},
		{"form decompressed and parsed", formEvent.gzipped(t), func(r *http.Request) { decompress(r); parseForm(r) }, both},
		{"multipart form parsed", multipartEvent, parseForm, both},
		{"first part read", multipartEvent, func(r *http.Request) {
			parts, _ := r.MultipartReader()
			_, _ = parts.NextPart()
		}, both},
		{"first byte read", formEvent, readFirst(1), withLength},
		{"first byte of JSON read", jsonEvent, readFirst(1), both},
		{"JSON read up to a value", webhookEvent{body: `12345`}, readFirst(2), withLength},
		{"partly restored", jsonEvent, func(r *http.Request) { r.Body = io.NopCloser(io.LimitReader(r.Body, 5)) }, withLength},
	} {
		for _, chunked := range test.chunked {
			t.Run(fmt.Sprintf("%s, chunked=%t", test.name, chunked), func(t *testing.T) {
				status, stored, logged := postBehind(t, test.before, test.event, chunked)
				require.Equal(t, http.StatusInternalServerError, status)
				assert.Empty(t, stored)
				assert.Equal(t, 1, logged)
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
		{"untouched", formEvent, nothing, formEvent.body},
		{"empty", webhookEvent{}, parseForm, ""},
		{"JSON lines", webhookEvent{contentType: "application/json", body: "{}\n[]"}, nothing, "{}\n[]"},
		{"JSON with a byte order mark", webhookEvent{contentType: "application/json", body: "\ufeff{}"}, nothing, "\ufeff{}"},
		{"empty and compressed", webhookEvent{}.gzipped(t), nothing, ""},
		{"JSON ignored by the form parser", jsonEvent, parseForm, jsonEvent.body},
		{"form restored", formEvent, restoring(parseForm), formEvent.body},
		{"multipart form restored", multipartEvent, restoring(parseForm), multipartEvent.body},
		{"decompressed as a stream", formEvent.gzipped(t), decompress, formEvent.body},
		{"JSON decompressed into memory", jsonEvent.gzipped(t), func(r *http.Request) { decompress(r); restoring(nothing)(r) }, jsonEvent.body},
		{"form decompressed into memory", formEvent.gzipped(t), func(r *http.Request) {
			decompress(r)
			restoring(parseForm)(r)
			r.ContentLength = -1
		}, formEvent.body},
	} {
		for _, chunked := range []bool{false, true} {
			if chunked && test.event.body == "" {
				continue // indistinguishable from a consumed body
			}

			t.Run(fmt.Sprintf("%s, chunked=%t", test.name, chunked), func(t *testing.T) {
				status, stored, logged := postBehind(t, test.before, test.event, chunked)
				require.Equal(t, http.StatusOK, status)
				assert.Equal(t, test.want, string(stored[0].Message.Payload))
				assert.Zero(t, logged)
			})
		}
	}
}
