//go:build extended

package kafka_test

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

func TestSubscriberSummarizesAQuota(t *testing.T) {
	t.Parallel()

	s := withoutInbox(t, kafkatest.NewFake(t, 1))
	var fetches atomic.Int64
	s.Fake.ControlKey(kmsg.Fetch.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		s.Fake.KeepControl()
		fetches.Add(1)

		response := r.ResponseKind().(*kmsg.FetchResponse)
		response.ThrottleMillis = 10
		return response, nil, true
	})

	subscriber := s.subscriber(kafka.SubscriberConfig{})
	s.subscribe(subscriber)
	s.await("many throttled fetches", func() bool { return fetches.Load() > 20 })
	require.NoError(t, subscriber.Close())

	summaries := s.log.Count("info", "kafka_subscriber_throttled", "count=")
	require.Positive(t, summaries, "%s", s.log)
	require.Equal(t, 10+summaries, s.log.Count("info", "kafka_subscriber_throttled"), "%s", s.log)
	require.Contains(t, s.log.String(), "kgo.FetchMaxBytes")
}
