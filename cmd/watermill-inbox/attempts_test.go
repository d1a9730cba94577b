package main

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func TestE10_ShowListsAttempts(t *testing.T) {
	e := migrated(t)
	e.deadInbox(t, "billing", 1)

	e.use(t, func(db *database.DB) {
		_, err := db.Outbox.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Message: message.NewMessage("m", nil)})
		require.NoError(t, err)
		claimed, err := db.Outbox.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "forwarder", Limit: 1, Lease: time.Hour})
		require.NoError(t, err)
		_, err = queuetest.Of(db.Outbox).Reject(t.Context(), []storage.Rejection{{Lease: claimed[0].Lease, Error: "no exchange"}})
		require.NoError(t, err)
	})

	for _, box := range []string{"inbox", "outbox"} {
		shown := e.json(t, box, "show", "1")
		require.Len(t, shown["attempt_errors"], 1)
		attempt := shown["attempt_errors"].([]any)[0].(map[string]any)
		require.Equal(t, shown["last_error"], attempt["error"])
		require.Regexp(t, `(?m)^attempt \d+: +\d{4}-\S+Z \S`, e.ok(t, box, "show", "1"))
	}

	e.exec(t, "DROP TABLE inbox_schema_attempts")
	for _, box := range []string{"inbox", "outbox"} {
		e.expect(t, box+" show 1", exitFailed, "inbox_schema_attempts", "watermill-inbox check")
	}
}
