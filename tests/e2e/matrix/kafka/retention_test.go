//go:build matrix

package kafka_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Under KIP-848, an offset's retention starts at its last commit, and Kafka applies it once the group is empty.
func TestB16_QuietPartitionKeepsItsCommit(t *testing.T) {
	t.Parallel()
	const (
		handledPartition = 0
		foreignPartition = 1
		emptyPartition   = 2
	)
	node := startNode(t, nil, "offsets.retention.minutes=1", "offsets.retention.check.interval.ms=1000")
	s := newService(t, node, 3)

	s.Produce(t, &kgo.Record{Partition: handledPartition}, &kgo.Record{Partition: foreignPartition})
	s.commitAsAnotherClient(s.Name, foreignPartition)
	r := s.start(endpoint{node.URL, []kgo.Opt{kgo.ServerSideBalancer()}})
	s.awaitCommitted(2)
	require.Equal(t, "consumer", s.groupType())

	before := s.storedCommits()
	require.Contains(t, *before[handledPartition].Metadata, "cluster ")
	require.Equal(t, "another client", *before[foreignPartition].Metadata)
	require.NotContains(t, before, int32(emptyPartition))

	// The witness is a group without members. Once its newer commit has expired, the retention has passed.
	s.commitAsAnotherClient("witness", handledPartition)
	s.await("the expiry of the witness's offset", func() error {
		if offset := s.Committed(t, "witness"); offset > 0 {
			return fmt.Errorf("the witness still has the offset %d", offset)
		}
		return nil
	})
	r.stop()
	time.Sleep(5 * time.Second) // Kafka gives no signal for a check that deletes nothing

	require.Equal(t, before, s.storedCommits())
}

// commitAsAnotherClient commits offset 1 for a group without members.
func (s *service) commitAsAnotherClient(group string, partition int32) {
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = group

	request.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic: s.Name,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{
			{Partition: partition, Offset: 1, LeaderEpoch: 0, Metadata: new("another client")},
		},
	}}

	response, err := request.RequestWith(s.t.Context(), s.Client)
	require.NoError(s.t, err)
	require.Zero(s.t, response.Topics[0].Partitions[0].ErrorCode)
}

// storedCommits returns the offset, leader epoch and metadata of each partition that has a commit.
func (s *service) storedCommits() map[int32]kmsg.OffsetFetchResponseTopicPartition {
	request := kmsg.NewPtrOffsetFetchRequest()
	request.Group = s.Name
	response, err := request.RequestWith(s.t.Context(), s.Client)
	require.NoError(s.t, err)

	commits := map[int32]kmsg.OffsetFetchResponseTopicPartition{}
	for _, topic := range response.Topics {
		for _, p := range topic.Partitions {
			commits[p.Partition] = p
		}
	}

	return commits
}
