package inboxstore_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

// B1: without a Content-Length, a sender's malformed JSON is not mistaken for the rest of a consumed body.
func TestB1_WebhookAcceptsMalformedJSONWithoutALength(t *testing.T) {
	for _, body := range []string{`{"rate":NaN}`, "{\"note\":\"two\nlines\"}", `{"items":[1,2,],}`, `{"path":"C:\dir"}`, "\x1e{}\n\x1e{}"} {
		status, stored, _ := postBehind(t, func(*http.Request) {}, webhookEvent{contentType: "application/json", body: body}, true)
		require.Equal(t, http.StatusOK, status, body)
		require.Equal(t, body, string(stored[0].Message.Payload))
	}
}

func TestB1_WebhookRejectsEveryRestOfAJSONDocument(t *testing.T) {
	e := webhookEvent{contentType: "application/json", body: `{"a":[{"b":"{[\\"},1],"c":"{\"d\":[]}\"{{","e":{}}`}
	for n := 1; n < len(e.body); n++ {
		status, stored, _ := postBehind(t, readFirst(int64(n)), e, true)
		require.Equal(t, http.StatusInternalServerError, status, e.body[n:])
		require.Empty(t, stored)
	}
}
