package main

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// The find command reports a message's state, given its ID or idempotency key.
func TestB8_Find(t *testing.T) {
	e := migrated(t)
	e.deadInbox(t, "billing", 1)

	e.use(t, func(db *database.DB) {
		_, err := db.Outbox.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Message: message.NewMessage("billing-0", nil)})
		require.NoError(t, err)
		for _, id := range []string{"first", "second"} {
			require.NoError(t, db.UnitOfWork.Do(t.Context(), func(ctx context.Context) error {
				_, err := db.Inbox.TryBegin(ctx, inbox.Key{Consumer: "mailing", MessageID: id, Tenant: "acme", IdempotencyKey: "order 7"})
				return err
			}))
		}
	})

	out := e.ok(t, "find", "billing-0")
	require.Contains(t, out, "dead in consumer billing (#1) since ")
	require.Contains(t, out, "failed 3 times: failed in billing\npending in the outbox for topic orders (#1), due since ")
	require.NotContains(t, e.ok(t, "find", "billing-0", "--consumer", "billing"), "orders")

	found := e.json(t, "find", "--key", "order 7", "--tenant", "acme")["findings"].([]any)
	require.Len(t, found, 1)
	require.Equal(t, "first", found[0].(map[string]any)["message_id"])
	require.Equal(t, "handled", found[0].(map[string]any)["state"])
	require.Contains(t, e.ok(t, "find", "--key", "order 7", "--tenant", "acme"), "first:  processed by consumer mailing at ")

	r := e.run(t, "find", "second", "--json")
	require.Equal(t, exitFailed, r.code)
	require.Empty(t, decode(t, r.stdout)["findings"])
	require.Contains(t, r.stderr, "The message was not found")
	require.Contains(t, r.stderr, "still in the broker, possibly behind a failed message")

	for _, args := range [][]string{{}, {"a", "b"}, {"a", "--key", "k"}, {"a", "--tenant", "t"}, {"a\xff"}} {
		require.Equal(t, exitUsage, e.run(t, append([]string{"find"}, args...)...).code, "%q", args)
	}
}

// A message with an invalid ID or key is stored as dead under another ID. A search for the original ID
// prints the command that lists such messages.
func TestA11_FindLeadsToMessagesWithAnUnusableID(t *testing.T) {
	e := migrated(t)
	long := strings.Repeat("x", inbox.MaxID+1)
	e.use(t, func(db *database.DB) {
		cfg := middleware.InboxConfig{Consumer: func(*message.Message) string { return "billing" }}
		handle := middleware.Attempts(db.Inbox, middleware.AttemptsConfig{InboxConfig: cfg})(
			middleware.UnitOfWork(db.UnitOfWork, middleware.UnitOfWorkConfig{})(
				middleware.Inbox(db.Inbox, cfg)(func(*message.Message) ([]*message.Message, error) { return nil, nil })))
		_, err := handle(message.NewMessageWithContext(t.Context(), long, nil))
		require.NoError(t, err)
	})

	for id, code := range map[string]int{long: exitUsage, "": exitUsage, "unknown": exitFailed} {
		r := e.run(t, "find", id)
		require.Equal(t, code, r.code, r.stderr)
		command := regexp.MustCompile(`watermill-inbox (inbox list .*)`).FindStringSubmatch(r.stderr)
		require.Len(t, command, 2, r.stderr)
		require.Contains(t, e.ok(t, strings.Fields(command[1])...), "invalid-")
	}

	require.NotContains(t, e.run(t, "find", "--key", "unknown").stderr, "find --key", "it was done")
}
