package rabbitmq

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestB15_ConsumerTimeoutSettings(t *testing.T) {
	quorum := amqp.Table{"x-queue-type": "quorum"}
	for name, test := range map[string]struct {
		version            string
		queue, consume     amqp.Table
		unkeyed, overrides bool
		timeout            time.Duration
	}{
		"3.13":            {version: "3.13.7", queue: quorum},
		"4.2":             {version: "4.2.5", queue: quorum},
		"4.3":             {version: "4.3.0-rc.1", queue: quorum, overrides: true},
		"5.0":             {version: "5.0.0", queue: quorum, overrides: true},
		"unknown version": {queue: quorum, overrides: true},
		"without keys":    {version: "4.3.5", queue: quorum, unkeyed: true},
		"no arguments":    {version: "4.3.5"},
		"classic":         {version: "4.3.5", queue: amqp.Table{"x-queue-type": "classic"}},
		"unknown type":    {version: "4.3.5", queue: amqp.Table{timeoutArgument: 60_000}, timeout: time.Minute},
		"consumer's argument": {
			version: "4.3.5", queue: amqp.Table{timeoutArgument: 60_000}, consume: amqp.Table{timeoutArgument: int64(3_600_000), "x-priority": 1},
			timeout: time.Hour, overrides: true,
		},
	} {
		s := &Subscriber{}
		s.cfg.Queue.Arguments = test.queue
		s.cfg.Consume.Arguments = maps.Clone(test.consume)

		q := &subscription{subscriber: s, connection: &connection{conn: &amqp.Connection{Properties: amqp.Table{"version": test.version}}}}
		if !test.unkeyed {
			q.keyOf = func(*message.Message) string { return "key" }
		}

		c := &consumer{subscription: q, consumerTimeout: q.enforcedTimeout()}
		assert.Equal(t, test.timeout, c.consumerTimeout, name)
		assert.Equal(t, test.overrides, c.consumeArguments()[timeoutArgument] == int32(maxTimeoutMillis), name)
		assert.Equal(t, test.consume["x-priority"], c.consumeArguments()["x-priority"], name)
		assert.Equal(t, test.consume, s.cfg.Consume.Arguments, name)
	}
}

func TestB15_OnlyAnOverdueMessageTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &ackBatcher{unfinished: map[uint64]struct{}{}}
		overdue := make(chan bool, 1)
		go func() { overdue <- a.awaitOverdue(30*time.Minute, t.Context().Done()) }()
		time.Sleep(time.Hour)

		for tag := range uint64(10) {
			a.track(tag + 1)
			a.untrack(tag)
			time.Sleep(25 * time.Minute) // the longest regular wait; see maxKeyQueueWait
			require.Empty(t, overdue)
		}

		time.Sleep(2 * time.Minute)
		synctest.Wait()
		require.Len(t, overdue, 1)
	})
}

// RabbitMQ 4.3 does not count a nack, so a requeued message can have no delivery count.
func TestA23_ScanContinuesPastAnUncountedRedelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		deliveries := make(chan amqp.Delivery, 4)
		deliveries <- amqp.Delivery{DeliveryTag: 1, Redelivered: true}
		deliveries <- amqp.Delivery{DeliveryTag: 2, Redelivered: true, Headers: amqp.Table{"x-delivery-count": int64(1)}}
		deliveries <- amqp.Delivery{DeliveryTag: 3}
		deliveries <- amqp.Delivery{DeliveryTag: 4}

		c := &consumer{
			subscription: &subscription{subscriber: &Subscriber{}, ctx: t.Context(), slots: make(chan struct{}, 4)},
			deliveries:   deliveries, messagesToScan: 4, acks: &ackBatcher{unfinished: map[uint64]struct{}{}},
		}

		require.Len(t, c.scanForRescues(), 3)
	})
}
