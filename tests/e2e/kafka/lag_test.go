//go:build extended

package kafka_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

// absentLag is the result of [service.lag] while the metric has no value.
const absentLag = -1

func TestB16_LagIsAbsentWhileThePartitionsEndIsUnknown(t *testing.T) {
	t.Parallel()

	for name, denied := range map[string][]kmsg.Key{
		"the topic is denied":    {kmsg.Metadata, kmsg.ListOffsets},
		"its offsets are denied": {kmsg.ListOffsets},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			s := newService(t, kafkatest.NewFake(t, 1))
			s.run(s.native(), succeed)
			s.awaitLag(0)

			fault := s.Fake.Fault(kfake.Fault{Keys: denied, Err: kerr.TopicAuthorizationFailed, Count: -1})
			s.awaitLag(absentLag)

			fault.Remove()
			s.awaitLag(0)
		})
	}

	t.Run("the broker is down", func(t *testing.T) {
		t.Parallel()

		s := newService(t, kafkatest.NewFake(t, 1))
		s.run(s.native(), succeed)
		s.awaitLag(0)

		s.Fake.Close()
		s.awaitLag(absentLag)
	})
}
