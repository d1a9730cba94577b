package console_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
)

// reused stores the nth "reused-" row of a message, and returns the row's ID.
func (b *bench) reused(t *testing.T, id string, n int) string {
	t.Helper()
	from, _ := identity.ReusedRange(id)
	rowID := fmt.Sprintf("%s%013d", from, n)
	b.die(t, "billing", rowID, "no rate")
	return rowID
}

func TestE2_ReplayOfAllMatchingSkipsReusedRows(t *testing.T) {
	b := onSQLite(t)
	reused := []string{b.reused(t, "paid", 1), b.reused(t, "paid", 2)}
	for _, filter := range []string{"", "&consumer=billing", "&group=no+rate"} {
		b.die(t, "billing", "failed"+filter, "no rate")
		time.Sleep(2 * time.Millisecond) // the action selects by age, and SQLite's clock counts milliseconds
		question := b.get(t, "confirm?box=inbox&action=replay&all=1"+filter, http.StatusOK)
		require.Contains(t, question, "Replay <strong>1</strong> message")
		require.Contains(t, question, "The replay skips <strong>2</strong> reused- rows")

		result := b.post(t, "change", http.StatusOK, fields(question)...)
		require.Contains(t, result, "<strong>1</strong> of <strong>1</strong> message replayed")
		require.Contains(t, result, "The replay skipped <strong>2</strong> reused- rows")
		require.NotContains(t, result, "not replayed")
		require.ElementsMatch(t, reused, b.dead(t))
	}

	require.Contains(t, b.get(t, "confirm?box=inbox&action=replay&all=1", http.StatusOK), "There is nothing to replay")
	b.post(t, "change", http.StatusOK, fields(b.get(t, "confirm?box=inbox&action=discard&all=1", http.StatusOK))...)
	require.Empty(t, b.dead(t))
}

func TestE2_ReplayOfASelectedReusedRowWarnsFirst(t *testing.T) {
	const asks = `value="replay" formmethod="get"`
	b := onSQLite(t)
	selection := "confirm?box=inbox&action=replay"
	for i := range 6 { // more than the confirmation page shows
		b.die(t, "billing", fmt.Sprint("m", i), "no rate")
		selection += fmt.Sprint("&seq=", i+1)
	}

	require.NotContains(t, b.get(t, "inbox?state=dead", http.StatusOK), asks)
	b.reused(t, "m0", 1)
	require.Contains(t, b.get(t, "inbox?state=dead", http.StatusOK), asks)
	require.NotContains(t, b.get(t, "inbox/1", http.StatusOK), asks)
	require.Contains(t, b.get(t, "find?id=m0", http.StatusOK), "a replay may repeat")

	page := b.get(t, "inbox/7", http.StatusOK)
	require.Contains(t, page, asks)
	require.Regexp(t, `may repeat[^<]*</p>\s*<button>Save and replay`, page)

	question := b.get(t, selection+"&seq=7", http.StatusOK)
	require.Contains(t, question, "The selection includes <strong>1</strong> reused- row.")
	require.Contains(t, question, "may repeat")
	require.Contains(t, b.post(t, "change", http.StatusOK, fields(question)...), "<strong>7</strong> of <strong>7</strong>")
	require.Empty(t, b.dead(t))
}

func TestE2_ProcessedReusedRowIsNotTheMessagesState(t *testing.T) {
	b := onSQLite(t)
	b.die(t, "billing", "m", "no rate")
	_, err := b.db.Exec(`INSERT INTO inbox_messages (consumer, message_id) VALUES ('billing', ?)`, b.reused(t, "m", 1))
	require.NoError(t, err)
	require.Contains(t, b.post(t, "change", http.StatusOK, "box", "inbox", "state", "retrying", "action", "retry", "seq", "1"), "it is dead")
}

func TestF5_ErasePageReportsMessagesWithAnUnknownTenant(t *testing.T) {
	b := onSQLite(t)
	for id, tenant := range map[string]string{"known": "acme", "a": "", "b": ""} {
		details := delivery.Details{UUID: id,
			Broker: true}
		dead := inbox.Dead{Consumer: "billing", MessageID: id, Tenant: tenant, Error: "open breaker"}
		require.NoError(t, storeapi.InboxOf(b.inbox).Bury(t.Context(), dead, details))
	}

	const note = "skips 2 unfinished or dead inbox messages whose tenant is unknown"
	require.Contains(t, b.post(t, "erase/dry-run", http.StatusOK, "tenant", "acme"), note)

	result := b.post(t, "erase", http.StatusOK, "tenant", "acme", "typed", "erase")
	require.Contains(t, result, note)
	require.Equal(t, `The erasure of tenant "acme" is incomplete.`, erasureSummary(result))
	require.True(t, b.log.Has("info", "action=erase", "complete=false"), b.log)

	page := b.post(t, "erase/dry-run", http.StatusOK, "tenant", "acme")
	require.Equal(t, `Nothing matched tenant "acme", but the result is incomplete.`, erasureSummary(page))
	require.Contains(t, page, "Repeat the erasure")
}
