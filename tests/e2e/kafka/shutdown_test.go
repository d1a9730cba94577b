//go:build extended

package kafka_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

// The departure of the idle subscription would start a rebalance, which cancels the running handler.
func TestA20_KafkaSubscriptionsLeaveTheirGroupTogether(t *testing.T) {
	t.Parallel()

	for _, name := range []string{"one subscriber", "two subscribers", "watermill-kafka"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			s := newService(t, kafkatest.New(t, 1))
			other := s.secondTopic()
			busy := s.native()

			idle := busy
			switch name {
			case "two subscribers":
				idle = s.native()
			case "watermill-kafka":
				idle = s.watermill()
			}

			running := make(chan *message.Message, 10)
			release := make(chan struct{})
			stop := s.start(router.Config{CloseTimeout: time.Minute}, func(r *router.Router) {
				r.AddConsumerHandler("idle", other, idle, succeed)
				r.AddConsumerHandler("c", s.Name, busy, s.recording(func(msg *message.Message) error {
					running <- msg
					<-release
					return msg.Context().Err()
				}))
			})

			testutil.EventuallyEqual(t, "the members of the stable group", 2, s.stableMembers, testutil.Showing(s.log.String))
			s.send("a1")
			testutil.Receive(t, "the handler's start", running)

			stopped := make(chan struct{})

			go func() { defer close(stopped); stop() }()
			assert.Never(t, func() bool { return s.stableMembers() != 2 }, time.Second, 50*time.Millisecond)

			close(release)
			testutil.Receive(t, "the end of the shutdown", stopped)
			require.Equal(t, []string{"a1"}, s.processed)
			require.EqualValues(t, 1, s.Committed(t, s.Name))
		})
	}
}

// secondTopic creates another topic on the service's cluster.
func (s *service) secondTopic() string {
	if s.Fake == nil {
		return kafkatest.New(s.t, 1).Name
	}
	require.NoError(s.t, s.Fake.CreateTopic("other", 1, nil))
	return "other"
}

// stableMembers returns the size of the group, or 0 during a rebalance.
func (s *service) stableMembers() int {
	members, stable, err := kafkatest.Members(s.t.Context(), s.Client, s.Name)
	if err != nil || !stable {
		return 0
	}
	return len(slices.Concat(slices.Collect(maps.Values(members))...))
}
