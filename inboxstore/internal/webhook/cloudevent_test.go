package webhook_test

import (
	"encoding/binary"
	"net/http"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func TestB1_EncodingsOfAStructuredCloudEvent(t *testing.T) {
	const event = `{"specversion":"1.0","id":"é😀","source":"\/shop"}`
	store := &recordingStore{Store: inboxstore.New(testdb.New(t).Work)}
	handler, err := inboxstore.Webhook(store, inboxstore.WebhookConfig{
		Consumers: []string{"billing"},
		Verify:    trustAll,
		ID:        inboxstore.CloudEventID,
	})
	require.NoError(t, err)

	eventRequest := func(contentType, body string) *http.Request {
		request := postRequest(body)
		request.Header.Set("Content-Type", contentType)
		return request
	}

	encode := func(order binary.ByteOrder, units any) string {
		text, err := binary.Append(nil, order, units)
		require.NoError(t, err)
		return string(text)
	}

	for name, body := range map[string]string{
		"UTF-8 with a mark":    "\ufeff" + event,
		"UTF-16LE with a mark": encode(binary.LittleEndian, utf16.Encode([]rune("\ufeff"+event))),
		"UTF-16BE with a mark": encode(binary.BigEndian, utf16.Encode([]rune("\ufeff"+event))),
	} {
		t.Run(name, func(t *testing.T) {
			response := serve(handler, eventRequest("application/cloudevents+json", body))

			require.Equal(t, http.StatusOK, response.Code)
			require.Equal(t, "/shop é😀", store.last[0].Message.UUID)
			require.Equal(t, body, string(store.last[0].Message.Payload))
		})
	}

	for name, body := range map[string]string{
		"UTF-16BE without a mark": encode(binary.BigEndian, utf16.Encode([]rune(event))),
		"UTF-32LE with a mark":    encode(binary.LittleEndian, []rune("\ufeff"+event)),
	} {
		t.Run(name+" is rejected", func(t *testing.T) {
			response := serve(handler, eventRequest("application/cloudevents+json", body))

			require.Equal(t, http.StatusBadRequest, response.Code)
			require.Contains(t, response.Body.String(), "invalid JSON")
		})
	}

	t.Run("a middleware has shortened the body", func(t *testing.T) {
		request := eventRequest("application/cloudevents+json", "\ufeff"+event)
		request.ContentLength += 5

		require.Equal(t, http.StatusOK, serve(handler, request).Code)
	})

	t.Run("a batch is rejected", func(t *testing.T) {
		response := serve(handler, eventRequest("application/cloudevents-batch+json", "["+event+"]"))

		require.Equal(t, http.StatusBadRequest, response.Code)
		require.Contains(t, response.Body.String(), "send one event per request")
	})
}
