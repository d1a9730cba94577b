//go:build extended

package kafka_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

// pubUnbuffered signals that the client has finished with a record.
type pubUnbuffered chan struct{}

func (c pubUnbuffered) OnProduceRecordUnbuffered(*kgo.Record, error) { c <- struct{}{} }

// Another forwarder may publish the failed message and its successors. A late copy would then become the
// key's value in a compacted topic.
func TestC15_FailedMessageIsNotRetriedInTheBackground(t *testing.T) {
	t.Parallel()

	for _, cause := range []string{"stalled", "canceled"} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()

			topic := kafkatest.NewFake(t, 1)
			unbuffered := make(pubUnbuffered, 100)
			p := pubOpen(t, topic, kafka.PublisherConfig{Timeout: pubTimeout, Options: []kgo.Opt{kgo.WithHooks(unbuffered)}})
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()

			fault := topic.Fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotEnoughReplicas, Count: -1, When: func(kmsg.Request) bool {
				cancel()
				return true
			}})

			msg := pubMessages("a/1")[0]
			if cause == "canceled" {
				msg.SetContext(ctx)
			} else {
				require.Error(t, p.Publish(topic.Name, msg))
				testutil.Receive(t, "the release of the first record", unbuffered)
			}

			require.Error(t, p.Publish(topic.Name, msg))
			sent := fault.Hits()
			testutil.Receive(t, "the release of the failed record", unbuffered)
			require.LessOrEqual(t, fault.Hits(), sent+1, "only a request in flight may still arrive")
		})
	}
}

func TestC15_StalledPartitionRecoversDespiteSlowResponses(t *testing.T) {
	t.Parallel()

	topic := kafkatest.NewFake(t, 1)
	p := pubOpen(t, topic, kafka.PublisherConfig{Timeout: pubTimeout})
	fault := topic.Fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotEnoughReplicas, Count: -1})
	require.Error(t, p.Publish(topic.Name, pubMessages("a/1")...))

	topic.Fake.ControlKey(kmsg.Produce.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		topic.Fake.SleepControl(func() { time.Sleep(pubTimeout / 10) }) // longer than a stalled partition's wait
		return nil, nil, false
	})

	fault.Remove()
	pubRetry(t, p, topic, "a/1", "a/2")
	pubRequireOrder(t, topic, "a/1", "a/2")
}
