package inboxstore_test

import (
	"encoding/binary"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestB1_EncodingsOfAStructuredCloudEvent(t *testing.T) {
	const event = `{"specversion":"1.0","id":"é😀","source":"\/shop"}`
	memory := &recording{Memory: inboxstore.NewMemory(uow.NewMemory())}
	handler, err := inboxstore.Webhook(memory, inboxstore.WebhookConfig{Consumers: []string{"billing"}, ID: inboxstore.CloudEventID})
	require.NoError(t, err)

	post := func(contentType, body string, missing int64) *httptest.ResponseRecorder {
		request := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body))
		response := httptest.NewRecorder()
		request.Header.Set("Content-Type", contentType)
		request.ContentLength += missing
		handler.ServeHTTP(response, request)
		return response
	}

	encode := func(order binary.ByteOrder, units any) string {
		text, err := binary.Append(nil, order, units)
		require.NoError(t, err)
		return string(text)
	}

	for name, body := range map[string]string{
		"UTF-8 with a mark":    "\ufeff" + event,
		"UTF-16LE with a mark": encode(binary.LittleEndian, utf16.Encode([]rune("\ufeff"+event))),
		"UTF-16BE":             encode(binary.BigEndian, utf16.Encode([]rune(event))),
		"UTF-32LE with a mark": encode(binary.LittleEndian, []rune("\ufeff"+event)),
	} {
		require.Equal(t, http.StatusOK, post("application/cloudevents+json", body, 0).Code, name)
		require.Equal(t, "/shop é😀", memory.last[0].Message.UUID, name)
		require.Equal(t, body, string(memory.last[0].Message.Payload), name)
	}

	require.Equal(t, http.StatusOK, post("application/cloudevents+json", "\ufeff"+event, 5).Code, "a middleware has shortened the body")

	response := post("application/cloudevents-batch+json", "["+event+"]", 0)
	require.Equal(t, http.StatusBadRequest, response.Code)
	require.Contains(t, response.Body.String(), "send one event per request")
}
