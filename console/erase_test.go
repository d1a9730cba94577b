package console_test

import (
	"html"
	"net/http"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// erasureSummary returns the sentence that states the outcome of an erasure or a dry run.
func erasureSummary(page string) string {
	return html.UnescapeString(strings.Join(matches(`class="question" role="\w+">([^<]+)`, page), "\n"))
}

// confirmErasure submits the confirmation form of a page, with further pairs of name and value.
func (b *bench) confirmErasure(t *testing.T, page string, status int, pairs ...string) string {
	t.Helper()
	_, form, found := strings.Cut(page, `erase" class="filter ask">`)
	require.True(t, found, page)

	pairs = append(pairs, "typed", "erase")
	return b.post(t, "erase", status, append(fields(form), pairs...)...)
}

func TestF5_ConsoleListsWhatAnErasureCancels(t *testing.T) {
	b := onSQLite(t)
	b.tenantData(t, "acme")

	question := b.post(t, "erase/dry-run", http.StatusOK, "tenant", "acme")
	mistyped := b.post(t, "erase", http.StatusBadRequest, append(fields(question), "typed", "erse")...)
	result := b.confirmErasure(t, mistyped, http.StatusOK)

	for _, page := range []string{question, mistyped, result} {
		require.Regexp(t, `(?s)acme-out</a> in outbox topic “orders”: unfinished.*acme-in</a> for consumer “billing”: dead`, page)
	}
	require.Contains(t, result, "has canceled 2 unfinished or dead messages")
}

func TestF5_ConsoleSparesUnfinishedMessages(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.tenantData(t, "acme")
		_, err := b.outbox.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Tenant: "acme", Message: message.NewMessage("finished", nil)})
		require.NoError(t, err)
		_, err = b.outbox.Cancel(t.Context(), "orders", "finished")
		require.NoError(t, err)

		// The user ticks the box after reading the list.
		question := b.post(t, "erase/dry-run", http.StatusOK, "tenant", "acme")
		result := b.confirmErasure(t, question, http.StatusOK, "finished-only", "1")

		require.Equal(t, `The data of tenant "acme" was erased, except for the spared messages.`, erasureSummary(result))
		require.Contains(t, result, "spares 2 messages")
		require.Contains(t, result, "acme-in</a>")
		require.True(t, b.finding(t, "finished").Erased)
		require.Equal(t, inbox.StateDead, b.finding(t, "acme-in").State)
		require.Equal(t, inbox.StateStaged, b.finding(t, "acme-out").State)
		require.Equal(t, 2, b.log.Count("info", "action=erase", "canceled=0", "spared=1"), b.log)
	})
}

func TestF5_ConsoleCancelsOnlyConfirmedMessages(t *testing.T) {
	t.Run("a message arrives", func(t *testing.T) {
		b := onSQLite(t)
		b.tenantData(t, "acme")
		question := b.post(t, "erase/dry-run", http.StatusOK, "tenant", "acme")
		_, err := b.outbox.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Tenant: "acme", Message: message.NewMessage("late", nil)})
		require.NoError(t, err)

		question = b.confirmErasure(t, question, http.StatusConflict)
		require.Contains(t, erasureSummary(question), "Nothing was erased")
		require.Contains(t, question, "late</a>")
		require.False(t, b.finding(t, "acme-in").Erased)
		require.False(t, b.log.Has("info", "action=erase"), b.log)

		b.confirmErasure(t, question, http.StatusOK)
		require.True(t, b.finding(t, "late").Erased)
	})

	t.Run("the user clears the box", func(t *testing.T) {
		b := onSQLite(t)
		b.tenantData(t, "acme")
		question := b.post(t, "erase/dry-run", http.StatusOK, "tenant", "acme", "finished-only", "1")
		require.Regexp(t, `name="finished-only"[^>]* checked`, question)

		question = b.confirmErasure(t, question, http.StatusConflict)
		require.Contains(t, question, "cancels 2 unfinished or dead messages")
		require.False(t, b.finding(t, "acme-in").Erased)
	})
}

func TestF5_ConsoleSaysThatNothingMatched(t *testing.T) {
	b := onSQLite(t)
	b.tenantData(t, "customer-5")

	question := b.post(t, "erase/dry-run", http.StatusOK, "tenant", "Customer-5")
	result := b.confirmErasure(t, question, http.StatusOK)

	for _, page := range []string{question, result} {
		require.Equal(t, `Nothing matched tenant "Customer-5".`, erasureSummary(page))
		require.Contains(t, page, "letter case and spaces")
		require.Regexp(t, `name="tenant" value="Customer-5"[^>]* autocapitalize="off"`, page)
		require.NotContains(t, page, "was erased")
	}

	blankID := b.post(t, "erase/dry-run", http.StatusOK, "tenant", "customer-5", "id", " ")
	require.Equal(t, `Nothing matched message " " of tenant "customer-5".`, erasureSummary(blankID))
	require.NotContains(t, blankID, `name="typed"`, "an unknown ID leaves nothing to confirm")
}

func TestF5_ConsoleRejectsAnAmbiguousErasure(t *testing.T) {
	b := onSQLite(t)
	b.tenantData(t, "acme")

	for extra, fault := range map[string]string{
		"tenant=other":        "tenant is repeated",
		"id=":                 "id is empty",
		"consumer=":           "consumer is empty",
		"confirmed=":          "confirmed is empty",
		"confirmed=x":         "confirmation is invalid",
		"finished-only=":      "finished-only must be 1",
		"finished-only=false": "finished-only must be 1",
	} {
		page := b.ask(t, b.form(t, "erase", "typed=erase&tenant=acme&"+extra), http.StatusBadRequest)
		require.Contains(t, page, fault)
		require.Contains(t, page, `name="tenant" value="acme"`)
	}

	b.post(t, "erase/dry-run", http.StatusBadRequest, "tenant", "acme", "tenant", "other")
	b.get(t, "erase?id=a&id=b", http.StatusBadRequest)
	require.False(t, b.finding(t, "acme-in").Erased)
}

func TestF5_EraseFormKeepsItsInput(t *testing.T) {
	b := onSQLite(t)

	page := b.post(t, "erase/dry-run", http.StatusBadRequest,
		"id", strings.Repeat("x", 256), "tenant", "acme", "consumer", "billing", "finished-only", "1")

	require.Contains(t, page, `name="tenant" value="acme"`)
	require.Contains(t, page, `name="consumer" value="billing"`)
	require.Regexp(t, `name="finished-only"[^>]* checked`, page)
}
