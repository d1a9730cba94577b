package main

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
)

func TestInboxShowReportsAFailedRead(t *testing.T) {
	t.Run("retrying message", func(t *testing.T) {
		e := inboxInEveryState(t)

		// The state of a row without an ID is read without the table of failures, so only the details fail.
		e.exec(t, `UPDATE inbox_stored SET message_id = '' WHERE seq = 5`)
		e.exec(t, `DROP TABLE inbox_failures`)

		r := e.run(t, "inbox", "show", "5")

		require.Equal(t, exitFailed, r.code)
		require.Contains(t, r.stderr, "list retrying messages")
	})

	t.Run("original of an edited message", func(t *testing.T) {
		e := migrated(t)
		e.deadInbox(t, "billing", 1)
		e.ok(t, "inbox", "edit", "1", "--yes", "--metadata", "checked=yes")

		// The store cannot scan an original without an error text.
		var original int64
		e.use(t, func(db *database.DB) {
			const damage = `UPDATE inbox_stored SET last_error = NULL WHERE state = 'processed' RETURNING seq`
			require.NoError(t, db.QueryRowContext(t.Context(), damage).Scan(&original))
		})

		r := e.run(t, "inbox", "show", fmt.Sprint(original))

		require.Equal(t, exitFailed, r.code)
		require.Contains(t, r.stderr, "read original of edited message")
	})
}
