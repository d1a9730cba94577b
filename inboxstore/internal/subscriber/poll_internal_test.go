package subscriber

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestC8_BusyQueueIsWokenInsteadOfPolled(t *testing.T) {
	woken := 0
	queues := []*polledQueue{{name: "c", wake: func() { woken++ }, claimedSincePoll: new(atomic.Int64)}}
	queues[0].claimedSincePoll.Store(busyQueueRows)

	require.Empty(t, wakeBusy(queues))
	require.Len(t, wakeBusy(queues), 1, "without further rows")
	require.Equal(t, 1, woken)
}
