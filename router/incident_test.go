package router_test

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestE12_OutageLogsEveryDeadMessageAndCountsTheRest(t *testing.T) {
	const messages, attempts = 40, 3
	for name, pauses := range map[string][]time.Duration{"retry queue": {time.Millisecond}, "nack": nil} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t, func(c *router.Config) {
					c.Retry = router.Retry{MaxAttempts: attempts, Interval: time.Microsecond, Pauses: pauses}
				})
				b.AddConsumerHandler("h", "in", b.subscriber(), func(msg *message.Message) error {
					return fmt.Errorf("order %s: %w", msg.UUID, errPlanned)
				})

				stop := testutil.Run(t, b)
				for i := range messages {
					b.publish(t, "in", fmt.Sprint(i))
				}

				testutil.EventuallyEqual(t, "a log line for each dead message", messages, func() int {
					return b.log.Count("error", "message_dead_attempts_exhausted")
				})
				stop()

				lines := b.log.Count("error", "event=handler_failed")
				require.Less(t, lines, messages)

				withCause := b.log.Count("error", errPlanned.Error()) + b.log.Count("info", errPlanned.Error())
				require.Equal(t, lines+messages, withCause)

				// A summary line stands for as many failures as its count says.
				summary := regexp.MustCompile(`(?m)^error .* count=(\d+)`)
				for _, match := range summary.FindAllStringSubmatch(b.log.String(), -1) {
					count, err := strconv.Atoi(match[1])
					require.NoError(t, err)
					lines += count - 1
				}

				require.Equal(t, messages*attempts, lines)
			})
		})
	}
}
