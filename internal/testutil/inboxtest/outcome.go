package inboxtest

import (
	"database/sql"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// An Outcome says what has happened to a dead message. The zero value stands for a plain failure.
type Outcome struct{ Compensated, Succeeded bool }

// Record stores the outcome of a message in a SQLite or PostgreSQL database, without running a handler or a dead hook.
func (o Outcome) Record(t testing.TB, db *sql.DB, consumer, messageID string) {
	t.Helper()
	if o == (Outcome{}) {
		return
	}

	const insert = `INSERT INTO inbox_messages (consumer, message_id, had_success, hook_skipped) VALUES ($1, $2, $3, $4)`
	_, err := db.ExecContext(t.Context(), insert, rowformat.DeadHookConsumer(consumer), messageID, o.Succeeded, !o.Compensated)
	require.NoError(t, err)
}
