package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

func TestGuideQuotesTheExample(t *testing.T) {
	unindent := strings.NewReplacer("\t", "").Replace
	source := unindent(readFile(t, "orders.go") + readFile(t, "handlers.go") + readFile(t, "stuck.sql"))
	blocks := regexp.MustCompile("(?s)```(?:go|sql)\n(.*?)\n```").FindAllStringSubmatch(readFile(t, "../../docs/sagas.md"), -1)
	require.NotEmpty(t, blocks)
	for _, block := range blocks {
		quoted := strings.Contains(source, unindent(block[1]))
		assert.True(t, quoted, "docs/sagas.md has code that is not in the example:\n%s", block[1])
	}
}

func TestStuckQueryListsOldUnfinishedOrders(t *testing.T) {
	f := newFixture(t)
	f.place("paid", cardGood)
	require.NoError(t, f.Advance(0))
	f.pause("charge")
	f.pause("reverse")
	f.place("abandoned", cardGood)
	require.NoError(t, f.Advance(paymentTimeout))
	f.place("waiting", cardGood)
	_, err := f.DB.Exec(`UPDATE orders SET placed_at = datetime(placed_at, '-2 hours')`)
	require.NoError(t, err)

	f.place("recent", cardGood)

	query := readFile(t, "stuck.sql")
	rows, err := f.DB.Query(query)
	require.NoError(t, err)
	defer rows.Close()

	stuck := map[string]state{}
	for rows.Next() {
		var id string
		var current state
		require.NoError(t, rows.Scan(&id, &current, new(string)))
		stuck[id] = current
	}

	require.NoError(t, rows.Err())
	require.Equal(t, map[string]state{"abandoned": reversing, "waiting": pending}, stuck)

	var plan string
	require.NoError(t, f.DB.QueryRow("EXPLAIN QUERY PLAN "+query).Scan(new(int), new(int), new(int), &plan))
	require.Contains(t, plan, "SEARCH orders USING INDEX orders_unfinished")
}
