//go:build extended

package kafka_test

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

func TestB16_SubscriberCreatesAMissingTopicButNotADeletedTopic(t *testing.T) {
	t.Parallel()

	s := withoutInbox(t, kafkatest.NewFake(t, 2, kfake.AllowAutoTopicCreation()))
	s.Delete(t)

	// The first request cannot create the topic, as when too few brokers have started.
	var requests atomic.Int64
	s.Fake.ControlKey(kmsg.Metadata.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		if request := r.(*kmsg.MetadataRequest); len(request.Topics) > 0 && requests.Add(1) == 1 {
			request.AllowAutoTopicCreation = false
		}
		return nil, nil, false
	})

	subscriber := s.subscriber(kafka.SubscriberConfig{})
	messages := s.subscribe(subscriber)
	s.awaitReady(subscriber)
	s.send("a1")
	expect(t, messages, "a1").Ack()
	s.awaitCommitted(1)

	s.Delete(t)
	before := requests.Load()

	s.await("five requests after the deletion", func() bool { return requests.Load() >= before+5 })
	require.ErrorIs(t, subscriber.Ping(t.Context()), kerr.UnknownTopicOrPartition)

	s.Create(t) // fails if the topic exists
	s.send("b1")
	expect(t, messages, "b1").Ack()
	require.True(t, s.log.Has("error", "kafka_topic_deleted"), "%s", s.log)
}

// These brokers serve fetches by the topic's name, so fetching continues at the old offset in the new topic.
func TestB16_RecreatedTopicIsReadWholeOnAnOldBroker(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		versions    *kversion.Versions
		records     int
		uncommitted bool
	}{
		"2.7":                    {versions: kversion.V2_7_0(), records: 5},
		"2.7, as many records":   {versions: kversion.V2_7_0(), records: 2},
		"3.0":                    {versions: kversion.V3_0_0(), records: 5},
		"3.0, before any commit": {versions: kversion.V3_0_0(), records: 5, uncommitted: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			s := newService(t, kafkatest.NewFake(t, 1))
			fault := s.Fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetCommit}, Err: kerr.OffsetMetadataTooLarge, Count: -1})
			s.send("a1", "a2")
			s.run(s.subscriber(kafka.SubscriberConfig{Options: []kgo.Opt{kgo.MaxVersions(c.versions)}}), succeed)
			s.awaitProcessed(2)
			s.await("a failed commit", func() bool { return fault.Hits() > 0 })

			if !c.uncommitted {
				fault.Remove()
				s.awaitCommitted(2)
			}

			fetching := make(chan struct{})
			recreated := make(chan struct{})
			noteFetch := sync.OnceFunc(func() { close(fetching) }) // a control stays active while it sleeps
			s.Fake.ControlKey(kmsg.Fetch.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
				s.Fake.DropControl()
				noteFetch()
				s.Fake.SleepControl(func() { <-recreated })
				return nil, nil, false
			})

			testutil.Receive(t, "the fetch request", fetching)
			s.Delete(t)
			s.Create(t)

			want := []string{"a1", "a2"}
			for i := range c.records {
				want = append(want, fmt.Sprint("b", i))
			}

			s.send(want[2:]...)
			close(recreated)
			testutil.EventuallyEqual(t, "the messages of both topics", want, func() []string {
				return slices.Compact(slices.Sorted(slices.Values(s.awaitProcessed(0))))
			}, testutil.Showing(s.log.String))
			require.True(t, s.log.Has("error", "kafka_topic_deleted"), "%s", s.log)
			require.Equal(t, 1, s.log.Count("info", "kafka_broker_too_old"))

			fault.Remove()
			s.awaitCommitted(int64(c.records))
		})
	}
}
