package console_test

import (
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"regexp"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

func TestE5_B11_EditKeepsBinaryMetadataAndHidesTheHeader(t *testing.T) {
	b := onSQLite(t)

	// pages returns the pages of all rows of the message, and the path of the last one.
	pages := func() (text, path string) {
		found, err := b.inbox.Find(t.Context(), inbox.Lookup{MessageID: "m"})
		require.NoError(t, err)

		for _, f := range found {
			path = fmt.Sprint("inbox/", f.Seq)
			text += b.get(t, path, http.StatusOK)
		}

		require.Contains(t, text, "avro-id")
		require.NotContains(t, text, "watermill-inbox-delivered")
		return text, path
	}

	_, _, err := inboxtest.Protocol(b.inbox).Postpone(t.Context(), delivery.Postponed{
		Key: inbox.Key{Consumer: "billing", MessageID: "m"}, UUID: "m", Topic: "orders", Error: "unavailable",
		Payload: []byte("body"), Metadata: map[string]string{"avro-id": "\x00\x01\xff", "obsolete": "x"},
	}, func(int) time.Duration { return time.Hour })
	require.NoError(t, err)

	pages()
	_, err = b.inbox.GiveUpAll(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)

	page, path := pages()

	field := regexp.MustCompile(`(?s)<textarea name="metadata"[^>]*>(.*?)</textarea>`).FindStringSubmatch(page)
	require.NotNil(t, field)

	var metadata map[string]string
	require.NoError(t, json.Unmarshal([]byte(html.UnescapeString(field[1])), &metadata))
	delete(metadata, "obsolete")
	edited, err := json.Marshal(metadata)
	require.NoError(t, err)

	b.post(t, path+"/edit", http.StatusOK, "payload", "body", "metadata", string(edited))

	pages()
	rows, err := b.inbox.ListWaiting(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, rows, 1)
	require.Equal(t, message.Metadata{"avro-id": "\x00\x01\xff"}, rows[0].Envelope.Message.Metadata)
}
