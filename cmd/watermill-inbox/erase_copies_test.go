package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestF5_InterruptedErasureStillFindsCopies(t *testing.T) {
	e := migrated(t)
	e.deadOutbox(t, "billing", 4)
	e.deadInbox(t, "billing", 4)
	e.exec(t, `UPDATE inbox_stored SET topic = 'billing'`)
	e.exec(t, `UPDATE outbox_messages SET tenant_id = 'acme'`)
	e.exec(t, `UPDATE inbox_stored SET payload = x'00' WHERE message_id = 'billing-3'`)
	e.exec(t, `UPDATE inbox_stored SET message_id = 'in the broker' WHERE message_id = 'billing-2'`)
	e.exec(t, `CREATE TRIGGER arrives AFTER UPDATE ON outbox_messages BEGIN
		UPDATE inbox_stored SET message_id = 'billing-2' WHERE message_id = 'in the broker'; END`)
	e.exec(t, `CREATE TRIGGER broken BEFORE UPDATE ON inbox_stored WHEN old.message_id = 'billing-0' BEGIN SELECT RAISE(ABORT, 'out of order'); END`)
	e.expect(t, "erase --tenant acme -y", exitFailed, "inbox: erased 0 messages", "outbox: not changed", "incomplete")
	e.exec(t, `DROP TRIGGER broken`)

	e.expect(t, "erase --tenant acme -y", exitFailed, "inbox: erased 3 messages", "outbox: erased 4 messages", "is incomplete",
		`not erased: message "billing-3" of consumer "billing"`, "not reached: messages without a tenant")
	require.Equal(t, []any{map[string]any{"consumer": "billing", "message_id": "billing-3"}}, e.json(t, "erase", "--tenant", "acme", "--dry-run")["unverified"])

	e.expect(t, "erase --id billing-3 --consumer billing -y", exitOK, "inbox: erased 1 message")
	e.expect(t, "erase --tenant acme -y", exitOK, "Nothing matched")
}

func TestF5_ErasureFollowsAMessageThatIsAddedMeanwhile(t *testing.T) {
	e := migrated(t)
	e.deadOutbox(t, "billing", 2)
	e.deadInbox(t, "billing", 2)
	e.exec(t, `UPDATE inbox_stored SET topic = 'billing'`)
	e.exec(t, `UPDATE outbox_messages SET tenant_id = 'acme' WHERE message_id = 'billing-0'`)
	e.exec(t, `CREATE TRIGGER added AFTER UPDATE ON inbox_stored BEGIN UPDATE outbox_messages SET tenant_id = 'acme'; END`)
	e.expect(t, "erase --tenant acme -y", exitOK, "inbox: erased 2 messages", "outbox: erased 2 messages")
}
