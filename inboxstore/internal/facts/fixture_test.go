package facts_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxfixture"
)

// fixture is an inbox whose tables a test can read and change. Its methods fail the test on an error.
type fixture struct {
	*inboxfixture.Inbox
	t *testing.T
}

func newFixture(t *testing.T) fixture { return fixture{Inbox: inboxfixture.New(t), t: t} }

const consumer = inboxfixture.Consumer

// order is a message without an idempotency key.
var order = inboxfixture.Message{ID: "a", Payload: "order"}

// conflict is a different message with the ID "a".
var conflict = inboxfixture.Message{ID: "a", Payload: "refund"}

// payment is a message with a tenant and an idempotency key.
var payment = inboxfixture.Message{ID: "a", Payload: "payment", Tenant: "acme", IdempotencyKey: "k"}

func (f fixture) exec(query string, args ...any) {
	f.t.Helper()

	_, err := f.DB.ExecContext(f.t.Context(), query, args...)
	require.NoError(f.t, err)
}

// column returns the only column of a query.
func (f fixture) column(query string, args ...any) (values []string) {
	f.t.Helper()

	rows, err := f.DB.QueryContext(f.t.Context(), query, args...)
	require.NoError(f.t, err)
	defer rows.Close()

	for rows.Next() {
		var value string
		require.NoError(f.t, rows.Scan(&value))
		values = append(values, value)
	}
	require.NoError(f.t, rows.Err())
	return values
}

// stored describes each stored row, as in "a dead", or "retry a accepted" for one in the retry queue.
func (f fixture) stored() []string {
	f.t.Helper()
	return f.column(`SELECT iif(consumer = ?, '', 'retry ') || message_id || ' ' || state FROM inbox_stored ORDER BY seq`, consumer)
}

// seqs returns the numbers of all stored rows.
func (f fixture) seqs() (seqs []int64) {
	f.t.Helper()

	for _, text := range f.column(`SELECT seq FROM inbox_stored ORDER BY seq`) {
		seq, err := strconv.ParseInt(text, 10, 64)
		require.NoError(f.t, err)
		seqs = append(seqs, seq)
	}
	return seqs
}

// lease takes the lease of a new message for an hour, as a handler in leased mode does.
func (f fixture) lease(m inboxfixture.Message) (lease delivery.Lease) {
	f.t.Helper()

	err := f.DB.Work.Do(f.t.Context(), func(ctx context.Context) (err error) {
		_, lease, err = f.Protocol.TakeLease(ctx, m.Key(), time.Hour)
		return err
	})
	require.NoError(f.t, err)
	require.NotEmpty(f.t, lease.Receipt)
	return lease
}

// rename gives all rows to the name former, and records the rename as an earlier release did. It reports whether inbox
// rows of that name may remain.
func (f fixture) rename(former string) bool {
	f.t.Helper()

	f.exec(`UPDATE inbox_messages SET consumer = replace(consumer, ?, ?), recorded_at = 1`, consumer, former)
	f.exec(`UPDATE inbox_stored SET consumer = replace(consumer, ?, ?)`, consumer, former)
	f.exec(`INSERT INTO inbox_messages (consumer, message_id) VALUES (?, ?)`, consumer, rowformat.RenameMarker)

	rowsMayRemain, err := f.Protocol.LinkFormerName(f.t.Context(), consumer, former)
	require.NoError(f.t, err)
	return rowsMayRemain
}
