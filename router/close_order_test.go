package router_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// One object, such as a GoChannel, can be both a subscriber and the forwarder's publisher.
func TestShutdownStopsTheForwarderBeforeItClosesSubscribers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subscriber := closeRecorder{Subscriber: fake.NewQueue(1, 1), closed: make(chan struct{}, 10)}
		publishing := make(chan struct{})
		var closedTooEarly atomic.Bool
		slow := &fake.Publisher{Before: func(*message.Message) error {
			close(publishing)
			time.Sleep(time.Second)
			closedTooEarly.Store(len(subscriber.closed) > 0)
			return nil
		}}

		b := newBench(t, func(c *router.Config) { c.Publisher = slow })
		b.AddConsumerHandler("mail", "orders", subscriber, doNothing)
		stop := testutil.Run(t, b)
		_, err := b.outbox.AppendOwn(context.Background(), outboxstore.Envelope{Topic: "receipts", Message: message.NewMessage("a", nil)})
		require.NoError(t, err)
		<-publishing

		stop()

		require.Equal(t, []string{"a"}, slow.IDs())
		require.False(t, closedTooEarly.Load())
		require.NotEmpty(t, subscriber.closed)
	})
}
