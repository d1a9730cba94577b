package router_test

import (
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// recoveringPublisher fails a number of calls, and then succeeds.
type recoveringPublisher struct{ failures atomic.Int64 }

func (*recoveringPublisher) Close() error { return nil }

func (p *recoveringPublisher) Publish(string, ...*message.Message) error {
	if p.failures.Add(-1) >= 0 {
		return errPlanned
	}
	return nil
}

// Without an outbox, Watermill publishes a handler's output, and logs two errors for each failure.
func TestE12_DirectPublishErrorsAreSummarized(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const messages = 40
		b := newBench(t, func(c *router.Config) {
			c.EnableInbox = router.Off
			c.EnableOutbox = router.Off
		})

		publisher := new(recoveringPublisher)
		publisher.failures.Store(messages)
		b.AddHandler("h", "in", b.subscriber(), "out", publisher,
			func(msg *message.Message) ([]*message.Message, error) {
				return []*message.Message{message.NewMessage("output-"+msg.UUID, nil)}, nil
			})

		testutil.Run(t, b)
		for i := range messages {
			b.publish(t, "in", strconv.Itoa(i))
		}
		time.Sleep(time.Minute)

		require.Equal(t, 11, b.log.Count("error", errPlanned.Error()), b.log.String())
		require.True(t, b.log.Has("error", errPlanned.Error(), "count=30"), b.log.String())
	})
}
