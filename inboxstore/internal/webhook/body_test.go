package webhook_test

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// compressed returns text as the given compressor writes it.
func compressed(t *testing.T, text string, by func(io.Writer) io.WriteCloser) string {
	var out bytes.Buffer
	w := by(&out)
	_, err := io.WriteString(w, text)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return out.String()
}

func gzipped(w io.Writer) io.WriteCloser  { return gzip.NewWriter(w) }
func deflated(w io.Writer) io.WriteCloser { return zlib.NewWriter(w) }
func unframed(w io.Writer) io.WriteCloser {
	out, _ := flate.NewWriter(w, flate.DefaultCompression) // fails only for an invalid level
	return out
}

// The webhook decompresses the body, and applies MaxBody to the result.
func TestB1_WebhookDecodesItsBody(t *testing.T) {
	const event = `{"order":1}`
	zipped := compressed(t, event, gzipped)

	for _, test := range []struct {
		encoding, body string
		status         int
	}{
		{encoding: "", body: event, status: 200},
		{encoding: "identity", body: event, status: 200},
		{encoding: "gzip", body: zipped, status: 200},
		{encoding: " X-GZip ", body: zipped, status: 200},
		{encoding: "deflate", body: compressed(t, event, deflated), status: 200},
		{encoding: "deflate", body: compressed(t, event, unframed), status: 200},
		{encoding: "deflate, gzip", body: compressed(t, compressed(t, event, deflated), gzipped), status: 200},
		{encoding: "br", body: event, status: 415},
		{encoding: "gzip", body: "", status: 200},
		{encoding: "gzip", body: event, status: 400},
		{encoding: "gzip", body: zipped[:len(zipped)-9], status: 400},
		{encoding: "gzip", body: compressed(t, strings.Repeat("x", 101), gzipped), status: 413},
	} {
		store := &recordingStore{Store: inboxstore.New(testdb.New(t).Work)}
		handler, err := inboxstore.Webhook(store, inboxstore.WebhookConfig{
			Consumers: []string{"billing"},
			Verify:    trustAll,
			IDHeader:  "Webhook-Id",
			MaxBody:   100,
		})
		require.NoError(t, err)

		request := postRequest(test.body)
		request.Header.Set("Webhook-Id", "a")
		request.Header.Set("Content-Encoding", test.encoding)
		response := serve(handler, request)
		require.Equal(t, test.status, response.Code, "%q: %s", test.encoding, response.Body)

		if test.status == 200 {
			want := event
			if test.body == "" {
				want = ""
			}
			require.Equal(t, want, string(store.last[0].Message.Payload), test.encoding)
		}
	}
}

// B1: the number of stacked encodings is limited, however the header lists them.
func TestB1_WebhookLimitsStackedEncodings(t *testing.T) {
	const event = `{"order":1}`

	for _, test := range []struct {
		name           string
		lines          []string
		layers, status int
	}{
		{name: "at the limit", lines: []string{"gzip, gzip, gzip"}, layers: 3, status: 200},
		{name: "at the limit, in several lines", lines: []string{"gzip", "GZIP,x-gzip"}, layers: 3, status: 200},
		{
			name:   "identity is not counted",
			lines:  []string{"Identity, gzip,,", strings.Repeat("identity,", 500)},
			layers: 1,
			status: 200,
		},
		{name: "above the limit", lines: []string{"gzip, gzip, gzip, gzip"}, layers: 4, status: 415},
		{
			name:   "above the limit, in several lines",
			lines:  []string{"gzip", "GZip", "identity", "X-GZIP, gzip"},
			layers: 4,
			status: 415,
		},
		{name: "rejected before decoding", lines: []string{strings.Repeat("gzip,", 500)}, layers: 0, status: 415},
	} {
		t.Run(test.name, func(t *testing.T) {
			store := &recordingStore{Store: inboxstore.New(testdb.New(t).Work)}
			handler, err := inboxstore.Webhook(store, inboxstore.WebhookConfig{
				Consumers: []string{"billing"},
				Verify:    trustAll,
				IDHeader:  "Webhook-Id",
			})
			require.NoError(t, err)

			body := event
			for range test.layers {
				body = compressed(t, body, gzipped)
			}

			request := postRequest(body)
			request.Header = http.Header{"Webhook-Id": {"a"}, "Content-Encoding": test.lines}
			response := serve(handler, request)
			require.Equal(t, test.status, response.Code, response.Body)

			if test.status == 200 {
				require.Equal(t, event, string(store.last[0].Message.Payload))
				return
			}

			require.Contains(t, response.Body.String(), "at most 3")
			require.Empty(t, store.last)
		})
	}
}

// Each callback can read the whole body, even if the previous callback's decoder stopped before EOF.
func TestB1_WebhookFunctionsDecodeTheRequest(t *testing.T) {
	read := 0
	decodes := func(r *http.Request) {
		var event struct{ Order int }
		require.NoError(t, json.NewDecoder(r.Body).Decode(&event))
		require.Equal(t, 7, event.Order)
		read++
	}

	handler, err := inboxstore.Webhook(inboxstore.New(testdb.New(t).Work), inboxstore.WebhookConfig{
		Consumers: []string{"billing", "audit"},
		Verify:    func(r *http.Request, _ []byte) error { decodes(r); return nil },
		ID:        func(r *http.Request, _ []byte) (string, error) { decodes(r); return "a", nil },
		Describe:  func(r *http.Request, _ *inboxstore.Envelope) { decodes(r) },
	})
	require.NoError(t, err)

	response := serve(handler, postRequest(`{"order":7} `))
	require.Equal(t, http.StatusOK, response.Code)
	require.Equal(t, 4, read, "Verify, ID, and Describe for each consumer")
}

// Events with the same ID but different sources are not duplicates.
func TestB1_WebhookOfCloudEvents(t *testing.T) {
	store := &recordingStore{Store: inboxstore.New(testdb.New(t).Work)}
	handler, err := inboxstore.Webhook(store, inboxstore.WebhookConfig{
		Consumers: []string{"billing"},
		Verify:    trustAll,
		ID:        inboxstore.CloudEventID,
	})
	require.NoError(t, err)

	for _, test := range []struct {
		headers map[string]string
		body    string
		want    string // the message ID; empty if the request is rejected
	}{
		{headers: map[string]string{"ce-source": "/studio", "CE-ID": "1"}, body: "{}", want: "/studio 1"},
		{headers: map[string]string{"ce-source": "/shop", "ce-id": "1"}, body: "{}", want: "/shop 1"},
		{
			headers: map[string]string{"Content-Type": "application/cloudevents+json; charset=utf-8"},
			body:    `{"specversion":"1.0","id":"2","source":"/shop"}`,
			want:    "/shop 2",
		},
		{body: `{"id":"3","source":"/shop"}`},
		{headers: map[string]string{"Content-Type": "application/cloudevents+json"}, body: `{"id":`},
	} {
		request := postRequest(test.body)
		for name, value := range test.headers {
			request.Header.Set(name, value)
		}

		response := serve(handler, request)

		if test.want == "" {
			require.Equal(t, http.StatusBadRequest, response.Code)
			continue
		}

		require.Equal(t, http.StatusOK, response.Code)
		require.Equal(t, test.want, store.last[0].Message.UUID)
	}
}

// Every callback can read the original request body, as third-party libraries expect.
func TestB1_WebhookFunctionsReadTheRequest(t *testing.T) {
	read := 0
	sent := compressed(t, "id=evt_1", gzipped)
	reads := func(r *http.Request) {
		text, err := io.ReadAll(r.Body)
		require.NoError(t, err)
		require.Equal(t, sent, string(text))
		read++
	}

	store := &recordingStore{Store: inboxstore.New(testdb.New(t).Work)}
	handler, err := inboxstore.Webhook(store, inboxstore.WebhookConfig{
		Consumers: []string{"billing", "audit"},
		Verify:    func(r *http.Request, _ []byte) error { reads(r); return r.Body.Close() },
		ID: func(r *http.Request, body []byte) (string, error) {
			reads(r)
			return strings.TrimPrefix(string(body), "id="), nil
		},
		Describe: func(r *http.Request, _ *inboxstore.Envelope) { reads(r) },
	})
	require.NoError(t, err)

	request := postRequest(sent)
	request.Header.Set("Content-Encoding", "gzip")
	response := serve(handler, request)
	require.Equal(t, http.StatusOK, response.Code)
	require.Equal(t, 4, read, "Verify, ID, and Describe for each consumer")
	require.Equal(t, "evt_1", store.last[0].Message.UUID)
}
