package rabbitmq

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"
)

// A6, A20: what is given back again and again, because its first handler runs on, takes an hour to use up the 20 deliveries
// that a quorum queue has by default.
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
