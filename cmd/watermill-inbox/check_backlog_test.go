package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/check"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
)

func TestB12_CheckReportsMessagesWithoutAHandler(t *testing.T) {
	e := migrated(t)
	e.deadFromBroker(t, nil)
	e.deadInbox(t, "shipping", 1) // addressed by consumer alone
	e.deadInbox(t, "stock", 1)

	report := e.ok(t, "check", "--handler", "billing=refunds", "--handler", "shipping=refunds")
	require.Contains(t, report, `consumer "billing" has 0 unfinished and 1 dead messages from topic "orders", and no --handler matches them`)
	require.Contains(t, report, `consumer "stock" has 0 unfinished and 1 dead messages that are not tied to a topic, such as those stored with Accept, and no --handler`)
	require.NotContains(t, report, `consumer "shipping"`)

	e.use(t, func(db *database.DB) { // the other checks are slow
		require.Equal(t, []check.Finding{{Check: "stored messages", OK: true}}, check.Backlog([]string{"billing=orders", "shipping", "stock"})(t.Context(), db))
		require.Equal(t, []check.Finding{{Check: "stored messages", OK: true}}, check.Backlog([]string{"billing", "shipping", "stock"})(t.Context(), db))
		require.Len(t, check.Backlog(nil)(t.Context(), db), 3, "without the flag, all dead messages are reported")
	})
}

func TestD4_MalformedHandlerFlagIsRejected(t *testing.T) {
	for _, value := range []string{"", "=", "billing=", "=orders", "billing = orders"} {
		require.ErrorContains(t, check.ValidateHandlers([]string{value}), "use CONSUMER or CONSUMER=TOPIC", value)
	}
}
