package webhook_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
)

// The word "secret" is in the URL, the signature, the body and the errors of all callbacks.
func TestE12_WebhookLogsRejectionsWithoutSecrets(t *testing.T) {
	for _, test := range []struct {
		name, method, encoding, body string
		status                       int
		logged                       string
	}{
		{name: "method", method: http.MethodGet, status: 405, logged: "use POST"},
		{name: "encoding", encoding: "secret", body: "secret", status: 415, logged: "unsupported Content-Encoding"},
		{name: "unreadable", encoding: "gzip", body: "secret", status: 400, logged: "could not be read"},
		{name: "above MaxBody", body: strings.Repeat("secret", 400_000), status: 413, logged: "more than 2097152 bytes"},
		{name: "Verify", body: "forged secret", status: 401, logged: "could not be verified"},
		{name: "Split", body: "malformed", status: 400, logged: "could not be split"},
		{name: "too many events", body: batchOf(10_001), status: 413, logged: "more than 10000 events"},
		{name: "ID", body: "secret", status: 400, logged: "has no valid ID"},
		{name: "empty ID", body: "=secret", status: 400, logged: "has no valid ID"},
		{name: "above MaxPayload", body: "a=" + strings.Repeat("secret", 200_000), status: 400, logged: "Message.Payload"},
	} {
		t.Run(test.name, func(t *testing.T) {
			log := testlog.New()
			config := batchConfig()
			config.MaxBody = 2 << 20
			config.Logger = log
			config.Verify = func(_ *http.Request, body []byte) error {
				if strings.HasPrefix(string(body), "forged") {
					return errors.New("the valid signature is secret")
				}
				return nil
			}
			handler, _ := newWebhook(t, config)

			request := httptest.NewRequest(http.MethodPost, "/secret?token=secret", strings.NewReader(test.body))
			if test.method != "" {
				request.Method = test.method
			}
			request.Header.Set("Content-Encoding", test.encoding)
			request.Header.Set("Signature", "secret")

			require.Equal(t, test.status, serve(handler, request).Code)

			status := fmt.Sprint("status=", test.status)
			assert.Equal(t, 1, log.Count("info", "event=webhook_request_rejected", status, test.logged), log.String())
			assert.NotContains(t, log.String(), "secret")
		})
	}
}

func TestE12_WebhookLogsTheIDOfAnOversizedEvent(t *testing.T) {
	log := testlog.New()
	handler, _ := newWebhook(t, inboxstore.WebhookConfig{
		Consumers: []string{"billing"},
		Verify:    trustAll,
		IDHeader:  "Webhook-Id",
		MaxBody:   1,
		Logger:    log,
	})
	request := postRequest("{}")
	request.Header.Set("Webhook-Id", "event-17")

	require.Equal(t, http.StatusRequestEntityTooLarge, serve(handler, request).Code)

	assert.True(t, log.Has("info", "event=webhook_request_rejected", "message_uuid=event-17"), log.String())
}

// Each kind of request is sent 40 times, with varying content. Ten are logged, and one line summarizes the others.
func TestE12_WebhookSummarizesRejections(t *testing.T) {
	for _, test := range []struct {
		name, level, event string
		request            func(word string) *http.Request
	}{
		{
			name: "no ID", level: "info", event: "webhook_request_rejected",
			request: postRequest,
		},
		{
			name: "empty body without a length", level: "error", event: "webhook_body_consumed",
			request: func(string) *http.Request {
				request := postRequest("")
				request.ContentLength = -1
				return request
			},
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := testlog.New()
				config := batchConfig()
				config.Logger = log
				handler, _ := newWebhook(t, config)

				for i := range 40 {
					serve(handler, test.request(strings.Repeat("x", i+1)))
				}
				assert.Equal(t, 10, log.Count(test.level, "event="+test.event))

				time.Sleep(time.Minute)
				assert.Equal(t, 11, log.Count(test.level, "event="+test.event))
				assert.True(t, log.Has(test.level, "event="+test.event, "count=30"), log.String())
			})
		})
	}
}

// Each line names a dead letter, so a summary must not replace it.
func TestE12_WebhookLogsEveryChangedBody(t *testing.T) {
	log := testlog.New()
	config := batchConfig()
	config.RefuseChanged = true
	config.Logger = log
	handler, _ := newWebhook(t, config)
	require.Equal(t, http.StatusOK, serve(handler, postRequest(batchOf(40))).Code)

	for i := range 40 {
		require.Equal(t, http.StatusConflict, serve(handler, postRequest(fmt.Sprintf("e%d=changed", i))).Code)
	}

	assert.Equal(t, 40, log.Count("error", "event=webhook_changed_body_rejected", "message_uuid=e"))
}

// A program can read the field message_uuid of these events without checking that it exists.
func TestE12_WebhookLogsAnEmptyIDIfOnlyDescribeSetsOne(t *testing.T) {
	log := testlog.New()
	handler, _ := newWebhook(t, inboxstore.WebhookConfig{
		Consumers: []string{"billing"},
		Verify:    trustAll,
		IDHeader:  "Webhook-Id",
		Describe:  func(_ *http.Request, e *inboxstore.Envelope) { e.Message.UUID = "event-17" },
		Logger:    log,
	})

	for _, body := range []string{"first", "changed"} {
		request := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body))
		require.Equal(t, http.StatusOK, serve(handler, request).Code)
	}

	assert.True(t, log.Has("info", "event=webhook_changed_body_ignored", "message_uuid="), log.String())
}
