package subscriber

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/queue"
)

func TestB4_CrashedMessageBlocksTheLaterOnesOfItsKey(t *testing.T) {
	row := func(seq int64, key string) *queue.Row {
		return &queue.Row{Lease: queue.Lease{Seq: seq}, Envelope: queue.Envelope{OrderingKey: key}}
	}
	running, later, unrelated := row(1, "a"), row(2, "a"), row(3, "b")
	backoff := &expiryBackoff{tracker: &trackedQueue{}, name: "billing"}
	startedRows := map[int64]bool{running.Lease.Seq: true}

	ready, crashed, blocked := backoff.splitByCrash([]*queue.Row{running, later, unrelated}, startedRows)

	require.Equal(t, []*queue.Row{unrelated}, ready)
	require.Equal(t, []*queue.Row{running}, crashed)
	require.Equal(t, []queue.Release{{Lease: later.Lease}}, blocked)
}
