package rabbitmq

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"
)

// A6, A20: a duplicate is requeued repeatedly while the first handler is still running. With backoff, it takes
// over an hour to reach a quorum queue's default limit of 20 deliveries.
func TestA6_A20_GivenBackComesLaterEachTime(t *testing.T) {
	require.Equal(t, time.Second, redeliveryDelay(nil))
	total := time.Duration(0)
	for count := range int64(20) {
		total += redeliveryDelay(amqp.Table{"x-delivery-count": count})
	}

	require.Greater(t, total, time.Hour)
	for _, count := range []any{int64(1 << 60), int64(-1), "x"} {
		delay := redeliveryDelay(amqp.Table{"x-delivery-count": count})
		require.True(t, delay >= minRedeliveryDelay && delay <= maxRedeliveryDelay, delay)
	}
}
