package console_test

import (
	"html"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// erasureSummary returns the sentence that states the outcome of an erasure or a dry run.
func erasureSummary(page string) string {
	return html.UnescapeString(strings.Join(matches(`role="status">([^<]+)`, page), "\n"))
}

// confirmErasure submits the confirmation form of a page, with further pairs of name and value.
func (b *bench) confirmErasure(t *testing.T, page string, status int, pairs ...string) string {
	t.Helper()
	_, form, found := strings.Cut(page, `erase" class="filter ask">`)
	require.True(t, found, page)

	pairs = append(pairs, "typed", "erase")
	return b.post(t, "erase", status, append(fields(form), pairs...)...)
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
