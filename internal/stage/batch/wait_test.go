package batch_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
)

// A cancellation that empties the queue during a batch does not shorten the wait of a later message.
func TestBatchWaitsAfterAQueuedMessageIsCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBatchesOf(t, 2)
		release := make(chan struct{})
		h := b.Handler(func(context.Context, []*message.Message) ([]*message.Message, error) {
			<-release
			return nil, nil
		})

		var deliveries sync.WaitGroup
		deliver := func(ids ...string) {
			deliveries.Go(func() {
				for _, err := range b.Deliver(t, h, ids...) {
					assert.NoError(t, err)
				}
			})
			synctest.Wait()
		}
		deliver("a", "b")

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := h(message.NewMessageWithContext(ctx, "canceled", nil))
		require.Error(t, err)

		deliver("c")
		close(release)
		synctest.Wait()

		deliver("d")
		deliveries.Wait()
		require.Len(t, b.Calls, 2)
		require.Equal(t, "c d", b.Calls[1])
	})
}
