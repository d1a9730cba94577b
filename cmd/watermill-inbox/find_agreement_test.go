package main

import (
	"regexp"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// requireAgreementWithFind checks that every list of box, and show, describe each stored message as find does. states
// has the expected state of each message, in order of their numbers.
func (e environment) requireAgreementWithFind(t *testing.T, box string, states ...string) {
	t.Helper()

	all := e.json(t, box, "list", "--state", "any")
	numbers := seqs(all)
	require.Len(t, numbers, len(states))

	lists := []string{"any", "pending", "blocked", "paused", "scheduled", "running", "retrying", "canceled", "edited"}
	if box == "inbox" {
		lists = append(lists, "waiting", "processed")
	}

	var listed string
	for _, state := range lists {
		listed += e.ok(t, box, "list", "--state", state)
	}

	for i, seq := range numbers {
		entry := all["messages"].([]any)[i].(map[string]any)
		found := e.ok(t, "find", entry["message_id"].(string))
		require.Regexp(t, `(?m)^`+states[i]+` `, found, "find of number %s", seq)
		require.Regexp(t, `(?m)^state: +`+states[i]+`$`, e.ok(t, box, "show", seq), "show %s", seq)

		for _, line := range regexp.MustCompile(`(?m)^`+seq+` +(\w+)`).FindAllStringSubmatch(listed, -1) {
			require.Equal(t, states[i], line[1], "a list's state of number %s", seq)
		}

		// find omits the number of a message whose row is not its source.
		if sentence, isFinding := entry["sentence"].(string); isFinding {
			number := regexp.MustCompile(` \(#\d+\)`)
			require.Contains(t, number.ReplaceAllString(found, ""), number.ReplaceAllString(sentence, ""))
		}
	}
}

func TestListAndShowAgreeWithFind(t *testing.T) {
	const (
		deleteRecord    = `DELETE FROM inbox_messages;`
		processedRecord = `INSERT INTO inbox_messages (consumer, message_id) VALUES ('billing', 'm');`
		processRow      = `UPDATE inbox_stored SET state = 'processed', finished_at = due_at;`
		leaseRow        = `UPDATE inbox_stored SET state = 'leased', lease_owner = 's', lease_token = 'r', lease_until = due_at + 60000000`
	)

	t.Run("inbox in every state", func(t *testing.T) {
		e := inboxInEveryState(t)
		e.requireAgreementWithFind(t, "inbox", "pending", "scheduled", "running", "processed", "retrying", "blocked", "dead")
	})

	t.Run("outbox in every state", func(t *testing.T) {
		e := outboxInEveryState(t)
		e.requireAgreementWithFind(t, "outbox", "pending", "scheduled", "running", "retrying", "dead", "published", "running", "scheduled")
	})

	t.Run("running retry", func(t *testing.T) {
		e := inboxInEveryState(t)
		e.exec(t, `DELETE FROM inbox_stored WHERE seq <> 5;`+leaseRow)
		e.requireAgreementWithFind(t, "inbox", "running")
	})

	t.Run("paused", func(t *testing.T) {
		e := inboxInEveryState(t)
		e.ok(t, "inbox", "pause", "billing", "--yes")
		e.requireAgreementWithFind(t, "inbox", "paused", "scheduled", "running", "processed", "retrying", "paused", "dead")
	})

	t.Run("processed", func(t *testing.T) {
		e := withAcceptedMessage(t)
		e.exec(t, processRow+deleteRecord+processedRecord)

		e.requireAgreementWithFind(t, "inbox", "processed")
		e.expect(t, "inbox list --state any --json", exitOK, "a redelivery is skipped")
	})

	t.Run("processed without a deduplication record", func(t *testing.T) {
		e := withAcceptedMessage(t)
		e.exec(t, processRow+deleteRecord)

		e.requireAgreementWithFind(t, "inbox", "processed")
		e.expect(t, "inbox list --state any --json", exitOK, "a redelivery would be handled again")
	})

	t.Run("canceled and then processed", func(t *testing.T) {
		e := withAcceptedMessage(t)
		e.ok(t, "inbox", "cancel", "1", "--yes")
		e.requireAgreementWithFind(t, "inbox", "canceled")

		e.exec(t, `UPDATE inbox_stored SET finished_at = finished_at - 60000000;`+deleteRecord+processedRecord)
		e.requireAgreementWithFind(t, "inbox", "processed")
		e.expect(t, "inbox replay 1 --yes", exitFailed, "Message 1 is processed")
	})

	t.Run("dead and then processed", func(t *testing.T) {
		e := migrated(t)
		e.deadInbox(t, "billing", 1)
		e.exec(t, `INSERT INTO inbox_messages (consumer, message_id) VALUES ('billing', 'billing-0')`)
		e.requireAgreementWithFind(t, "inbox", "processed")
	})

	t.Run("dead with an ID that another message has taken", func(t *testing.T) {
		e := migrated(t)
		e.deadInbox(t, "billing", 1)
		e.takeID(t, "billing-0")
		e.requireAgreementWithFind(t, "inbox", "dead")
	})

	for box, id := range map[string]string{"inbox": "billing-0", "outbox": "orders-0"} {
		t.Run("edited and then erased in the "+box, func(t *testing.T) {
			e := migrated(t)
			e.deadInbox(t, "billing", 1)
			e.deadOutbox(t, "orders", 1)

			e.ok(t, box, "edit", "1", "--metadata", "checked=yes", "--yes")
			e.requireAgreementWithFind(t, box, "edited", "pending")

			e.ok(t, "erase", "--id", id, "--yes")
			e.requireAgreementWithFind(t, box, "edited", "canceled")
		})
	}
}

// withAcceptedMessage stores the pending message "m" of the consumer billing, as number 1.
func withAcceptedMessage(t *testing.T) environment {
	msg := message.NewMessage("m", []byte("invoice 17"))
	msg.Metadata.Set("k", "v")
	accepted := outboxstore.Envelope{Topic: "orders", Tenant: "acme", Message: msg}

	e := migrated(t)
	e.use(t, func(db *database.DB) {
		_, err := db.Inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: accepted})
		require.NoError(t, err)
	})

	return e
}
