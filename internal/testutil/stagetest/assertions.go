package stagetest

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// DeadRows returns the dead messages.
func (b *Bench) DeadRows(t *testing.T) []inboxstore.DeadRow {
	rows, err := b.Store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	return rows
}

// Dead returns the dead messages, each formatted as "ID attempts error".
func (b *Bench) Dead(t *testing.T) (rows []string) {
	t.Helper()
	found, err := b.Store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	for _, row := range found {
		rows = append(rows, fmt.Sprintf("%s %d %s", row.Envelope.Message.UUID, row.Attempts, row.LastError))
	}
	return rows
}

// Failing returns the failure counts, each formatted as "ID attempts".
func (b *Bench) Failing(t *testing.T) (rows []string) {
	t.Helper()
	found, err := b.Store.Failing(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	for _, row := range found {
		rows = append(rows, fmt.Sprintf("%s %d", row.MessageID, row.Attempts))
	}
	return rows
}

// AwaitFailedCheck waits until a chain has logged a failed check of its database with cause.
func (b *Bench) AwaitFailedCheck(t *testing.T, cause string) {
	hasFailed := func() bool { return b.Log.Has("error", "database_check_failed", cause) }
	testutil.Eventually(t, "a failed check", hasFailed, testutil.Showing(b.Log.String))
}

// RequireSuccesses checks the IDs of the messages whose success is stored.
func (b *Bench) RequireSuccesses(t *testing.T, ids ...string) {
	t.Helper()
	require.Equal(t, ids, b.Column(t, `SELECT message_id FROM inbox_messages WHERE had_success ORDER BY message_id`))
}

// RequireRows checks the inbox rows, each formatted as "ID state". The states are a (accepted), l (leased) and
// p (processed). It omits stored successes.
func (b *Bench) RequireRows(t *testing.T, rows ...string) {
	t.Helper()
	require.Equal(t, rows, b.Column(t, `SELECT message_id || ' ' || state FROM inbox_messages WHERE had_success IS NULL ORDER BY message_id`))
}

// RequireEffects checks that exactly the named messages took effect, in order, and that each has a processed inbox row.
func (b *Bench) RequireEffects(t *testing.T, names ...string) {
	t.Helper()
	require.Equal(t, names, b.Column(t, `SELECT name FROM effects ORDER BY rowid`))
	rows := b.Column(t, `SELECT message_id FROM inbox_messages WHERE state = 'p'`)
	require.ElementsMatch(t, names, rows, "inbox rows")
}

// Column returns the values of a query that selects one column.
func (b *Bench) Column(t *testing.T, query string) (column []string) {
	t.Helper()

	rows, err := b.DB.QueryContext(context.Background(), query)
	require.NoError(t, err)
	defer func() { require.NoError(t, rows.Close()) }()

	for rows.Next() {
		var value string
		require.NoError(t, rows.Scan(&value))
		column = append(column, value)
	}

	require.NoError(t, rows.Err())
	return column
}

// RequireCounts checks the nonzero counters of consumer.
func (b *Bench) RequireCounts(t *testing.T, consumer string, want map[string]int64) {
	t.Helper()

	var data metricdata.ResourceMetrics
	require.NoError(t, b.reader.Collect(t.Context(), &data))

	got := map[string]int64{}
	for _, scope := range data.ScopeMetrics {
		for _, m := range scope.Metrics {
			sum, _ := m.Data.(metricdata.Sum[int64]) // empty for duration histograms
			for _, point := range sum.DataPoints {
				if name, _ := point.Attributes.Value("consumer"); name.AsString() == consumer && point.Value != 0 {
					got[m.Name] += point.Value
				}
			}
		}
	}

	require.Equal(t, want, got)
}
