package amqp_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestB15_PanicInOrderingKeyKeepsTheQueueOrder(t *testing.T) {
	for _, ids := range []string{"a0! a1! a2!", "a0 a1! a2", "a0! a1 a2!"} {
		t.Run(ids, func(t *testing.T) {
			q := newKeyedQueue(t, nil)
			sent := strings.Fields(ids)
			q.publish(sent...)
			r := strictRouter(t)
			handled := make(chan string, len(sent))

			cfg := router.SubscriberConfig{OrderingKey: func(msg *message.Message) string {
				if strings.HasSuffix(msg.UUID, "!") {
					panic("no tenant")
				}
				return keyOfID(msg)
			}}

			var failed atomic.Bool
			r.AddConsumerHandler("billing", q.name, router.Configure(newSubscriber(t, q.cfg), cfg), func(msg *message.Message) error {
				if msg.UUID == sent[0] {
					time.Sleep(50 * time.Millisecond) // slow work, which a later message could overtake
					if !failed.Swap(true) {
						return errors.New("planned")
					}
				}
				handled <- msg.UUID
				return nil
			})

			stop := testutil.Run(t, r)
			var got []string
			for range 3 {
				got = append(got, testutil.Receive(t, "a handled message", handled, promptly))
			}
			stop()

			require.Equal(t, sent, got)
		})
	}
}
