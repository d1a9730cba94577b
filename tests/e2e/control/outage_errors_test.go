package control_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
)

func TestOutageErrorsAreReadNewestFirst(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		topicAppend(t, s, "invoices", "", "a", "b", "c")
		outboxExec(t, s.db, "UPDATE outbox_messages SET outage_error = 'no broker', outage_since = due_at, outage_seen_at = due_at")

		var read []string
		const limit = 2
		_, err := activity.NewPublishErrors(s.work).AddTo(t.Context(), inbox.Failures{}, limit, func(f fingerprint.Failure, _ time.Time) bool {
			read = append(read, f.MessageID)
			return true
		})

		require.NoError(t, err)
		require.Equal(t, []string{"c", "b"}, read)
	})
}
