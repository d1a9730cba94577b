package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file holds the subscriber's requests for topics and offsets.

// refreshTopic requests the topic's metadata, and returns the topic's current ID. It fails unless a broker answers and
// the topic exists, so it also serves as the member's health check. It has these side effects:
//
//   - The request lets the broker create the topic, unless the topic is known to have existed.
//   - If the topic exists, refreshTopic sets m.topicExisted, so that a later request does not recreate a deleted
//     topic.
//   - It stores the first ID in m.firstMetadataTopicID, from which [member.stopIfTopicRecreated] recognizes a recreated
//     topic.
//   - The first time that no broker answers, it gives the client all configured broker addresses (the seeds).
func (m *member) refreshTopic(ctx context.Context) (id topicID, err error) {
	response, _, err := requestFromAnyBroker(ctx, allBrokers(m.client), m.topicRequest())
	if err != nil {
		// A subscription's first client starts with only the seed that answered during Subscribe, and that broker
		// may be gone now. UpdateSeedBrokers fails only for a malformed address. Its error is ignored, because
		// [Subscriber.discoverCluster] has created a temporary client from the same addresses during Subscribe.
		m.reseedOnce.Do(func() {
			_ = m.client.UpdateSeedBrokers(m.seeds...)
		})
		return id, fmt.Errorf("no broker answers: %w", err)
	}

	// The request names a single topic.
	for _, t := range response.Topics {
		id = t.TopicID
		err = kerr.ErrorForCode(t.ErrorCode)
		if err == nil {
			m.topicExisted.Store(true)
		}
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if !m.firstMetadataTopicID.isKnown() {
		m.firstMetadataTopicID = id
	}

	return id, err
}

// offsetKind selects an offset in a ListOffsets request.
type offsetKind struct {
	timestamp int64
	isolation int8
}

// In the protocol, the timestamps -2 and -1 select the earliest and the latest offset, and isolation
// level 1 is READ_COMMITTED.
var (
	oldestOffset  = offsetKind{timestamp: -2}
	highWatermark = offsetKind{timestamp: -1}
	stableOffset  = offsetKind{timestamp: -1, isolation: 1} // stops at the first open transaction
)

// listOffsets returns an offset for each partition that answers, and an error if any does not.
func listOffsets(
	ctx context.Context,
	client *kgo.Client,
	topic string,
	partitions []int32,
	kind offsetKind,
) (offsets map[int32]int64, err error) {
	offsets = map[int32]int64{}
	if len(partitions) == 0 {
		return offsets, nil
	}

	request := kmsg.NewPtrListOffsetsRequest()
	request.IsolationLevel = kind.isolation

	request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic}}
	for _, number := range partitions {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition = number
		p.Timestamp = kind.timestamp
		request.Topics[0].Partitions = append(request.Topics[0].Partitions, p)
	}

	// The client splits the request among the leaders, so a partial response can come with an error.
	response, err := request.RequestWith(ctx, client)
	if response == nil {
		return offsets, err
	}

	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				offsets[p.Partition] = p.Offset
			} else if err == nil {
				err = fmt.Errorf("partition %d: %w", p.Partition, kerr.ErrorForCode(p.ErrorCode))
			}
		}
	}

	return offsets, err
}

// commitOffsets commits the positions for the client's group, and waits for the response. The function metadata
// returns the string that Kafka stores with a partition's commit. commitOffsets returns the partitions whose
// positions were committed, and an error if any was not.
func commitOffsets(
	ctx context.Context,
	client *kgo.Client,
	topic string,
	positions map[int32]kgo.EpochOffset,
	metadata func(partition int32) string,
) (accepted []int32, err error) {
	// CommitOffsetsSync takes no metadata, so a hook adds it to the request.
	ctx = kgo.PreCommitFnContext(ctx, func(request *kmsg.OffsetCommitRequest) error {
		for _, t := range request.Topics {
			for i := range t.Partitions {
				p := &t.Partitions[i]
				p.Metadata = new(metadata(p.Partition))
			}
		}
		return nil
	})

	// CommitOffsetsSync reports its result only through this callback, which has run when the call returns.
	onDone := func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, response *kmsg.OffsetCommitResponse, failure error) {
		if failure != nil {
			err = failure
			return
		}
		accepted, err = acceptedPartitions(response)
	}
	client.CommitOffsetsSync(ctx, map[string]map[int32]kgo.EpochOffset{topic: positions}, onDone)

	return accepted, err
}

// acceptedPartitions returns the partitions whose commits have succeeded, and the first error of the others.
func acceptedPartitions(response *kmsg.OffsetCommitResponse) (accepted []int32, firstErr error) {
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				accepted = append(accepted, p.Partition)
			} else if firstErr == nil {
				firstErr = kerr.ErrorForCode(p.ErrorCode)
			}
		}
	}

	return accepted, firstErr
}

// lacksCommit reports whether the group has no committed offset for at least one of the partitions.
//
// [member.stopIfTopicRecreated] passes partitions that had a commit. Kafka deletes commits with their topic, so a
// missing one shows that the topic was deleted.
func lacksCommit(ctx context.Context, client *kgo.Client, group, topic string, partitions []int32) (lacks bool, err error) {
	if len(partitions) == 0 {
		return false, nil
	}

	commits, err := fetchCommits(ctx, client, group, topic, partitions)
	if err != nil {
		return false, err
	}

	for _, commit := range commits {
		if commit.position.Offset < 0 {
			return true, nil
		}
	}
	return false, nil
}

// storedCommit is a partition's commit, as the broker stores it.
type storedCommit struct {
	position kgo.EpochOffset
	metadata string
}

// fetchCommits returns the group's commits for the partitions. A partition without a commit has the offset -1.
func fetchCommits(
	ctx context.Context,
	client *kgo.Client,
	group, topic string,
	partitions []int32,
) (map[int32]storedCommit, error) {
	request := kmsg.NewPtrOffsetFetchRequest()
	request.Group = group
	request.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: partitions}}

	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
		return nil, err
	}

	commits := map[int32]storedCommit{}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, err
			}

			commit := storedCommit{position: kgo.EpochOffset{Epoch: p.LeaderEpoch, Offset: p.Offset}}
			if p.Metadata != nil {
				commit.metadata = *p.Metadata
			}
			commits[p.Partition] = commit
		}
	}
	return commits, nil
}
