package kafka

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
)

// franz-go keeps the report of a truncation across assignments.
func TestB16_LateTruncationReportSkipsNoRecord(t *testing.T) {
	log := testlog.New()
	s, err := NewSubscriber(SubscriberConfig{Brokers: []string{"127.0.0.1:1"}, ConsumerGroup: "g"}, log)
	require.NoError(t, err)
	offline, cancel := context.WithCancel(t.Context())
	cancel()
	m := &member{subscription: newSubscription(t.Context(), s, "t"), assigned: map[int32]*assignment{}}
	m.client, err = s.cfg.newMetadataClient(offline)
	require.NoError(t, err)
	defer m.client.Close()

	m.onAssigned(t.Context(), m.client, map[string][]int32{"t": {0}})
	p := m.assigned[0].partition
	m.scheduler.seek(p, kgo.EpochOffset{Offset: 5})

	truncate := func(to int64) int64 {
		m.handleFetchResult(topicID{}, &kgo.FetchPartition{Err: &kgo.ErrDataLoss{ResetTo: to}})
		return m.scheduler.commitPosition(p).Offset
	}

	require.EqualValues(t, 5, truncate(9))
	require.EqualValues(t, 3, truncate(3))
	require.Equal(t, 2, log.Count("error", "kafka_offset_out_of_range"))
}

func TestB16_OnlyACommitForADeletedTopicIsStale(t *testing.T) {
	of := func(cluster string, id byte) *member {
		return &member{subscription: &subscription{clusterID: cluster}, topicID: topicID{id}}
	}
	m := of("a", 1)
	require.Equal(t, "cluster a topic 01000000000000000000000000000000", m.commitMetadata())
	require.True(t, m.isForDeletedTopic(of("a", 2).commitMetadata()))
	require.False(t, m.isForDeletedTopic(m.commitMetadata()))
	require.True(t, m.isForDeletedTopic("switched "+of("a", 2).commitMetadata()))
	require.False(t, m.isForDeletedTopic("switched "+m.commitMetadata()))
	require.False(t, m.isForDeletedTopic(of("mirror", 2).commitMetadata()))
	require.False(t, m.isForDeletedTopic(of("a", 0).commitMetadata()), "a broker without topic IDs")
	require.False(t, of("a", 0).isForDeletedTopic(m.commitMetadata()))
}
