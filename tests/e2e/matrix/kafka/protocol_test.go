//go:build matrix

package kafka_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// With KIP-848, the broker assigns the partitions, and the group has the type "consumer". franz-go
// silently uses the classic protocol if it must, so every scenario checks the type.
func TestB16_ConsumerGroupProtocol(t *testing.T) {
	t.Parallel()

	node := startNode(t, nil, "auto.create.topics.enable=false")
	e := endpoint{node.URL, []kgo.Opt{kgo.ServerSideBalancer()}}
	for name, c := range map[string]struct {
		partitions int32
		run        func(*service, endpoint)
	}{
		"rolling restarts around a failed message": {4, rollingRestarts},
		"member without a partition":               {1, idleMember},
		"recreated topic":                          {1, recreatedTopic},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newService(t, node, c.partitions)
			c.run(s, e)
			assert.Equal(t, "consumer", s.groupType())
			s.awaitTopicInCommits()
		})
	}
}

func rollingRestarts(s *service, e endpoint) {
	const keys, failing = "abcdefgh", "a2"
	var fixed, flowing atomic.Bool
	s.after = func(msg *message.Message) error {
		if msg.UUID == failing && !fixed.Load() {
			return errors.New("planned failure")
		}
		if !flowing.Load() {
			time.Sleep(100 * time.Millisecond) // keeps messages in flight during the rebalances
		}
		return nil
	}

	publisher := s.publisher(e)
	want := map[string][]string{}
	total := 0
	publishRound := func() {
		for range 10 {
			for _, letter := range keys {
				key := string(letter)
				id := fmt.Sprint(key, len(want[key])+1)
				s.publish(publisher, id)
				want[key] = append(want[key], id)
				total = total + 1
			}
		}
	}

	replicas := []replica{s.start(e), s.start(e)}
	s.awaitAssignment(2)

	for range 3 {
		publishRound()
		replicas = append(replicas, s.start(e))
		s.awaitAssignment(3)
		publishRound()
		replicas[0].stop()
		replicas = replicas[1:]
	}

	flowing.Store(true)
	unblocked := total - len(want["a"]) + 1
	assert.Equal(s.t, []string{"a1"}, byKey(s.awaitHandled(unblocked))["a"], "the failed message does not block its key")

	fixed.Store(true)
	retried, err := s.inbox.RetryAllNow(s.t.Context(), inboxstore.DeadFilter{Consumer: "billing"})
	require.NoError(s.t, err)
	require.NotZero(s.t, retried)

	s.awaitHandled(total)
	s.awaitCommitted(total)

	for _, r := range replicas {
		s.awaitReady(r)
		r.stop()
	}

	assert.Equal(s.t, want, byKey(s.awaitHandled(total)))
}

func byKey(ids []string) map[string][]string {
	keys := map[string][]string{}
	for _, id := range ids {
		keys[id[:1]] = append(keys[id[:1]], id)
	}
	return keys
}

// idleMember checks that a replica without a partition is ready, and that it takes over.
func idleMember(s *service, e endpoint) {
	publisher := s.publisher(e)
	first := s.start(e)
	s.requireDelivery(publisher, first)

	second := s.start(e)
	s.awaitAssignment(2)
	s.awaitReady(first)
	s.awaitReady(second)

	first.stop()

	s.publish(publisher, "a4")
	assert.Equal(s.t, []string{"a1", "a2", "a3", "a4"}, s.awaitHandled(4))

	s.awaitCommitted(4)
	s.awaitReady(second)
}

// recreatedTopic checks that a running replica reads the new topic from its start.
func recreatedTopic(s *service, e endpoint) {
	r := s.start(e)
	s.requireDelivery(s.publisher(e), r)

	s.Delete(s.t)
	s.await("a readiness error that names the topic", func() error { return wantError(r.Ready(s.t.Context()), s.Name) })
	s.Create(s.t)
	s.publish(s.publisher(e), "a4", "a5", "a6", "a7")
	assert.Equal(s.t, []string{"a1", "a2", "a3", "a4", "a5", "a6", "a7"}, s.awaitHandled(7))

	s.awaitCommitted(4)
	s.awaitReady(r)
}

func (s *service) groupType() string {
	response, err := kmsg.NewPtrListGroupsRequest().RequestWith(s.t.Context(), s.Client)
	require.NoError(s.t, err)
	for _, group := range response.Groups {
		if group.Group == s.Name {
			return strings.ToLower(group.GroupType)
		}
	}
	return ""
}

// awaitAssignment waits until the group has that many members, and each has its partitions.
func (s *service) awaitAssignment(members int) {
	s.t.Helper()
	request := kmsg.NewPtrConsumerGroupDescribeRequest()
	request.Groups = []string{s.Name}

	s.await("a stable group", func() error {
		response, err := request.RequestWith(s.t.Context(), s.Client)
		if err != nil {
			return err
		}
		if group := response.Groups[0]; group.State != "Stable" || len(group.Members) != members {
			return errors.Join(fmt.Errorf("the group is %q with %d of %d members", group.State, len(group.Members), members), kerr.ErrorForCode(group.ErrorCode))
		}
		return nil
	})
}

// awaitTopicInCommits waits until every partition's commit names the cluster and the current topic.
// The subscriber needs that to recognize a recreated topic and the commits of other clients.
func (s *service) awaitTopicInCommits() {
	s.t.Helper()
	describe := kmsg.NewPtrMetadataRequest()
	describe.Topics = []kmsg.MetadataRequestTopic{{Topic: &s.Name}}
	cluster, err := describe.RequestWith(s.t.Context(), s.Client)
	require.NoError(s.t, err)

	want := fmt.Sprintf("cluster %s topic %x", *cluster.ClusterID, cluster.Topics[0].TopicID)

	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Group = s.Name

	s.await("commits that name the cluster and the topic", func() error {
		response, err := fetch.RequestWith(s.t.Context(), s.Client)
		require.NoError(s.t, err)
		require.Len(s.t, response.Topics, 1)
		require.Len(s.t, response.Topics[0].Partitions, int(s.Partitions))

		for _, p := range response.Topics[0].Partitions {
			if *p.Metadata != want {
				return fmt.Errorf("the commit of partition %d has the metadata %q, want %q", p.Partition, *p.Metadata, want)
			}
		}

		return nil
	})
}
