package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// reused stores n "reused-" rows of a message of the consumer billing.
func (e environment) reused(t *testing.T, id string, n int) {
	t.Helper()

	from, _ := identity.ReusedRange(id)
	e.use(t, func(db *database.DB) {
		for i := range n {
			require.NoError(t, inboxtest.Protocol(db.Inbox).Bury(t.Context(), inbox.Dead{
				Consumer: "billing", MessageID: fmt.Sprintf("%s%013d", from, i), Topic: "orders", Payload: []byte("again"), Error: "failed in billing", Attempts: 1,
			}))
		}
	})
}

func TestB7_ReplayByFilterSkipsReusedRows(t *testing.T) {
	e := migrated(t)
	e.reused(t, "paid", 3)
	e.deadInbox(t, "billing", 2)

	e.expect(t, "inbox replay --consumer billing", exitUsage, "Skipping 3 dead messages (numbers 1, 2, 3)", "replay 2 dead messages (numbers 4, 5)")
	r := e.expect(t, "inbox replay --consumer billing -y", exitOK, "2 of 2 messages replayed, and 3 messages skipped", "may repeat")
	require.NotContains(t, r.stderr, "not replayed")
	for _, selection := range [][]string{{"--all"}, {"--group", "failed in billing"}} {
		require.Equal(t, map[string]any{"asked": 0.0, "changed": 0.0, "skipped": 3.0}, e.json(t, append([]string{"inbox", "replay", "-y"}, selection...)...))
	}

	for _, command := range []string{"inbox replay 1", "inbox edit 2 --metadata k=v --by alice"} {
		e.expect(t, command, exitUsage, "WARNING", "may repeat")
		r = e.expect(t, command+" -y", exitOK, "1 of 1 message")
		require.True(t, strings.HasPrefix(r.stderr, "WARNING"), r.stderr)
	}
	require.Equal(t, map[string]any{"asked": 1.0, "changed": 1.0}, e.json(t, "inbox", "discard", "--all", "-y"))
}

func TestB8_ReusedRowIsNotTheMessage(t *testing.T) {
	e := migrated(t)
	e.deadInbox(t, "billing", 1)
	e.reused(t, "billing-0", 1)
	e.reused(t, "purged", 1)
	e.expect(t, "find billing-0", exitOK, "(#1)", "(#2)", "a replay may repeat")
	e.expect(t, "inbox cancel --id purged -y", exitFailed, "not found")

	e.exec(t, `INSERT INTO inbox_messages (consumer, message_id) SELECT consumer, message_id FROM inbox_stored WHERE seq = 2`)
	r := e.expect(t, "inbox replay 1 -y", exitOK, "1 of 1 message replayed")
	require.NotContains(t, r.stderr, "WARNING")
	e.expect(t, "erase --id purged -y", exitOK, "inbox: erased 1 message")
}

func TestF5_ErasureReportsMessagesWithAnUnknownTenant(t *testing.T) {
	e := migrated(t)
	e.use(t, func(db *database.DB) {
		for id, tenant := range map[string]string{"known": "acme", "a": "", "b": ""} {
			details := delivery.Details{UUID: id,
				Broker: true}
			require.NoError(t, storeapi.InboxOf(db.Inbox).Bury(t.Context(), inbox.Dead{Consumer: "billing", MessageID: id, Tenant: tenant, Error: "open breaker"}, details))
		}
	})

	const skipped = "not erased: 2 unfinished or dead inbox messages"
	e.expect(t, "erase --tenant acme --dry-run", exitOK, skipped, "would be incomplete", "Repeat the erasure")
	e.expect(t, "erase --tenant acme -y", exitFailed, skipped, "is incomplete", "Repeat the erasure", "outbox: erased", "count=1")

	e.expect(t, "erase --id a --tenant acme --dry-run", exitOK, `The erasure of message "a" of tenant "acme" would be incomplete.`)

	repeated := decode(t, e.expect(t, "erase --tenant acme -y --json", exitFailed, "is incomplete").stdout)
	require.Equal(t, false, repeated["complete"])
	require.Equal(t, map[string]any{"messages": 0.0, "canceled": 0.0, "errors": 0.0, "unattributed": 2.0}, repeated["inbox"])
}
