package inboxfixture

import (
	"strconv"

	"github.com/stretchr/testify/require"
)

// This file reads and changes the tables directly.

// Exec runs a statement.
func (in *Inbox) Exec(query string, args ...any) {
	in.t.Helper()

	_, err := in.DB.ExecContext(in.t.Context(), query, args...)
	require.NoError(in.t, err)
}

// Column returns the only column of a query.
func (in *Inbox) Column(query string, args ...any) (values []string) {
	in.t.Helper()

	rows, err := in.DB.QueryContext(in.t.Context(), query, args...)
	require.NoError(in.t, err)
	defer func() { _ = rows.Close() }()

	for rows.Next() {
		var value string
		require.NoError(in.t, rows.Scan(&value))
		values = append(values, value)
	}
	require.NoError(in.t, rows.Err())
	return values
}

// Stored describes each stored row, as in "a dead", or "retry a accepted" for one in the retry queue.
func (in *Inbox) Stored() []string {
	in.t.Helper()
	return in.Column(`SELECT iif(consumer = ?, '', 'retry ') || message_id || ' ' || state FROM inbox_stored ORDER BY seq`, Consumer)
}

// Seqs returns the numbers of all stored rows.
func (in *Inbox) Seqs() (seqs []int64) {
	in.t.Helper()

	for _, text := range in.Column(`SELECT seq FROM inbox_stored ORDER BY seq`) {
		seq, err := strconv.ParseInt(text, 10, 64)
		require.NoError(in.t, err)
		seqs = append(seqs, seq)
	}
	return seqs
}

// InboxRows returns the IDs of a consumer's inbox rows.
func (in *Inbox) InboxRows(name string) []string {
	in.t.Helper()
	return in.Column(`SELECT message_id FROM inbox_messages WHERE consumer = ? ORDER BY message_id`, name)
}

// FailureCount returns the number of failed deliveries of m.
func (in *Inbox) FailureCount(m Message) int {
	in.t.Helper()

	count, err := in.Protocol.FailureCount(in.t.Context(), m.Key())
	require.NoError(in.t, err)
	return count
}

// History returns the errors of a message's attempts, newest first.
func (in *Inbox) History(m Message) (causes []string) {
	in.t.Helper()

	attempts, err := in.Store.Attempts(in.t.Context(), Consumer, m.ID)
	require.NoError(in.t, err)
	for _, attempt := range attempts {
		causes = append(causes, attempt.Error)
	}
	return causes
}
