package router_test

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestE12_OutageLogsEveryDeadMessageAndCountsTheRest(t *testing.T) {
	const messages, attempts = 40, 3
	for name, pauses := range map[string][]time.Duration{"retry queue": {time.Millisecond}, "nack": nil} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, func(c *router.Config) {
				c.Retry = router.Retry{MaxAttempts: attempts, Interval: time.Microsecond, Pauses: pauses}
			})
			b.AddConsumerHandler("h", "in", b.subscriber(), func(msg *message.Message) error { return fmt.Errorf("order %s: %w", msg.UUID, errPlanned) })
			stopped := b.start(t, t.Context())

			for i := range messages {
				b.publish(t, "in", fmt.Sprint(i))
			}

			require.Eventually(t, func() bool { return b.log.Count("error", "message_dead_attempts_exhausted") == messages }, wait, time.Millisecond)
			require.NoError(t, b.Close())
			require.NoError(t, stopped())

			lines := b.log.Count("error", "event=handler_failed")
			require.Less(t, lines, messages)
			require.Equal(t, lines+messages, b.log.Count("error", errPlanned.Error())+b.log.Count("info", errPlanned.Error()))

			for _, match := range regexp.MustCompile(`(?m)^error .* count=(\d+)`).FindAllStringSubmatch(b.log.String(), -1) {
				count, err := strconv.Atoi(match[1])
				require.NoError(t, err)
				lines += count - 1
			}

			require.Equal(t, messages*attempts, lines)
		})
	}
}
