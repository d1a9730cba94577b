package webhook_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

// B1: without a Content-Length, a sender's malformed JSON is not mistaken for the rest of a consumed body.
func TestB1_WebhookAcceptsMalformedJSONWithoutALength(t *testing.T) {
	for _, body := range []string{
		`{"rate":NaN}`,
		"{\"note\":\"two\nlines\"}",
		`{"items":[1,2,],}`,
		`{"path":"C:\dir"}`,
		"\x1e{}\n\x1e{}",
	} {
		event := webhookEvent{contentType: "application/json", body: body, chunked: true}

		got := postBehind(t, func(*http.Request) {}, event)

		require.Equal(t, http.StatusOK, got.status, body)
		require.Equal(t, body, string(got.stored[0].Message.Payload))
	}
}

func TestB1_WebhookRejectsEveryRestOfAJSONDocument(t *testing.T) {
	e := webhookEvent{
		chunked:     true,
		contentType: "application/json",
		body:        `{"a":[{"b":"{[\\"},1],"c":"{\"d\":[]}\"{{","e":{}}`,
	}

	for n := 1; n < len(e.body); n++ {
		got := postBehind(t, readFirst(int64(n)), e)

		require.Equal(t, http.StatusInternalServerError, got.status, e.body[n:])
		require.Empty(t, got.stored)
	}
}
