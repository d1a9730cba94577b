package kafka

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestB16_OnlyAQuietPartitionIsDueForARecommit(t *testing.T) {
	const (
		quiet int32 = iota
		advanced
		withoutCommit
		releasing // revoked or lost, but still assigned while its handlers finish
	)

	m := &member{subscription: &subscription{scheduler: newScheduler(1)}, assigned: map[int32]*assignment{}}
	for number, offsets := range map[int32]struct{ committed, position int64 }{
		quiet:         {committed: 5, position: 5},
		advanced:      {committed: 5, position: 6},
		withoutCommit: {committed: -1, position: -1},
		releasing:     {committed: 5, position: 5},
	} {
		a := &assignment{partition: newPartition(t.Context(), nil), committedOffset: offsets.committed}
		m.scheduler.seek(a.partition, kgo.EpochOffset{Offset: offsets.position})
		m.assigned[number] = a
	}
	m.scheduler.stopPartition(m.assigned[releasing].partition)

	start := time.Now()
	dueAfter := func(elapsed time.Duration) []int32 {
		return slices.Collect(maps.Keys(m.takeDueRecommits(start.Add(elapsed))))
	}

	require.Equal(t, []int32{quiet}, dueAfter(0))
	require.Empty(t, dueAfter(recommitInterval-time.Second))
	require.Equal(t, []int32{quiet}, dueAfter(recommitInterval))
}
