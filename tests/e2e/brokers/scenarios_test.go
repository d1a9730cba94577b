//go:build release

package brokers

import (
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/router"
)

// Every transport runs the same six scenarios. The kills are in orders_test.go. To save time, the
// other scenarios run on all transports only in scenarios_matrix_test.go.

// Without nats.ManualAck, a clean stop loses the messages in flight.
func TestA20_NATSSurvivesCleanStops(t *testing.T) {
	t.Parallel()
	cleanStops(t, "nats")
}

// Without the partitioning marshaler, the messages of a key go to different partitions.
func TestB11_C7_KafkaKeepsTheOrderAfterAFailure(t *testing.T) {
	t.Parallel()
	orderAfterAFailure(t, "kafka", router.SubscriberConfig{})
}

// cleanStops replaces replicas one after another while handlers are running, as a rolling
// deployment does.
func cleanStops(t *testing.T, name string) {
	const stops, each = 3, 50
	s := newService(t, name, transports[name].start(t), 3*time.Second, 12)
	s.before = func(*message.Message) error {
		time.Sleep(50 * time.Millisecond) // keeps messages in flight during the stop
		return nil
	}

	stop := s.start()
	for i := range stops {
		next := s.start()
		s.stage("", numbered(fmt.Sprint("order-", i), each)...)
		s.awaitHandled(i*each + 1)
		stop()
		stop = next
	}

	s.finish()
	assert.Zero(t, s.log.Count("info", "WARNING")+s.log.Count("error", "WARNING")-
		s.log.Count("error", "event=database_can_lose_messages"),
		"the documented setup causes a warning")
}

// orderAfterAFailure fails the first message of an ordering key twice. The later messages must wait.
func orderAfterAFailure(t *testing.T, name string, cfg router.SubscriberConfig) {
	s := newService(t, name, transports[name].start(t), 10*time.Second, 1)
	s.config = cfg
	s.config.Retry = router.Retry{Tries: 1, Pauses: []time.Duration{100 * time.Millisecond}, MaxAttempts: 10}

	ids := numbered("order", 12)
	s.before = func(msg *message.Message) error {
		if msg.UUID == ids[0] && s.runsOf(msg.UUID) <= 2 {
			return errPlanned
		}
		return nil
	}

	s.stage("order", ids...)
	s.start()
	s.finish()
	assert.Equal(t, ids, s.handled(""))
}
