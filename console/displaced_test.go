package console_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// takeID records a processed message of the consumer billing that differs from every stored one with its ID.
func (b *bench) takeID(t *testing.T, id string) {
	t.Helper()
	_, err := b.db.Exec(`INSERT INTO inbox_messages (consumer, message_id, digest) VALUES ('billing', '` + id + `', 1)`)
	require.NoError(t, err)
}

func TestDisplacedDeadMessageIsListedAndReplayedOnlyByNumber(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.die(t, "billing", "displaced", "no rate")
		b.die(t, "billing", "failed", "no rate")
		b.takeID(t, "displaced")
		time.Sleep(2 * time.Millisecond) // the action selects by age, and SQLite's clock counts milliseconds

		require.ElementsMatch(t, []string{"displaced", "failed"}, listedIDs(b.get(t, "inbox?state=dead", http.StatusOK)))
		require.Contains(t, b.get(t, "inbox/1", http.StatusOK), "may repeat")

		question := b.get(t, "confirm?box=inbox&action=replay&all=1", http.StatusOK)
		require.Contains(t, question, "Replay <strong>1</strong> message")
		require.Contains(t, question, "The replay skips <strong>1</strong> reused- row")
		b.post(t, "change", http.StatusOK, fields(question)...)
		require.Equal(t, []string{"displaced"}, b.dead(t))

		question = b.get(t, "confirm?box=inbox&action=replay&seq=1", http.StatusOK)
		require.Contains(t, question, "may repeat")
		b.post(t, "change", http.StatusOK, fields(question)...)
		require.Empty(t, b.dead(t))
	})
}

func TestDisplacedRetryIsListedAndCanBeGivenUp(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.postpone(t, "displaced", time.Hour)
		b.takeID(t, "displaced")

		require.Equal(t, []string{"displaced"}, listedIDs(b.get(t, "inbox?state=retrying", http.StatusOK)))

		confirm := func(action string) string {
			return b.get(t, "confirm?box=inbox&state=retrying&seq=1&action="+action, http.StatusOK)
		}
		require.Contains(t, confirm("cancel"), "a different message has taken its ID")

		result := b.post(t, "change", http.StatusOK, "box", "inbox", "state", "retrying", "seq", "1", "action", "cancel", "count", "1")
		require.Contains(t, result, "a different message has taken its ID")

		b.post(t, "change", http.StatusOK, fields(confirm("give-up"))...)
		require.Len(t, b.dead(t), 1)
	})
}
