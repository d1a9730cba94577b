package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// takeID records a processed message of the consumer billing that differs from every stored one with its ID.
func (e environment) takeID(t *testing.T, id string) {
	t.Helper()
	e.exec(t, `INSERT INTO inbox_messages (consumer, message_id, digest) VALUES ('billing', '`+id+`', 1)`)
}

func TestDisplacedDeadMessageIsReplayedOnlyByNumber(t *testing.T) {
	e := migrated(t)
	e.deadInbox(t, "billing", 2)
	e.takeID(t, "billing-0")

	e.expect(t, "find billing-0", exitOK, "processed by consumer billing", "dead in consumer billing (#1)")
	e.expect(t, "inbox list --state dead", exitOK, "billing-0")

	e.expect(t, "inbox replay --all -y", exitOK, "Skipping 1 dead message", "1 of 1 message replayed")
	e.expect(t, "inbox replay 1 -y", exitOK, "WARNING", "1 of 1 message replayed")
}

func TestDisplacedRetryIsNotChangedThroughItsID(t *testing.T) {
	e := migrated(t)
	e.use(t, func(db *database.DB) {
		p := delivery.Postponed{Key: inbox.Key{Consumer: "billing", MessageID: "m"}, UUID: "m", Topic: "orders", Error: "no rate"}
		_, _, err := inboxtest.Protocol(db.Inbox).Postpone(t.Context(), p, func(int) time.Duration { return time.Hour })
		require.NoError(t, err)
	})
	e.takeID(t, "m")

	e.expect(t, "inbox cancel 1 -y", exitFailed, "a different message has taken its ID")
	e.expect(t, "inbox give-up 1 -y", exitOK, "1 of 1 message")
	e.expect(t, "inbox discard --all -y", exitOK, "1 of 1 message")
}
