package router_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
)

// GoChannel drops a message that has no subscriber.
func TestC5_ForwarderWaitsForTheHandlers(t *testing.T) {
	for name, failure := range map[string]error{
		"slow subscriber": nil,
		"failed startup":  errors.New("access refused"),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				b.appendRow(t, outboxRow{topic: "timeouts", id: "a"})

				var runs atomic.Int64
				slow := fake.SubscriberFunc(func(ctx context.Context, topic string) (<-chan *message.Message, error) {
					time.Sleep(10 * time.Second)
					if failure != nil {
						return nil, failure
					}
					return b.broker.Subscribe(ctx, topic)
				})
				b.AddConsumerHandler("expire", "timeouts", slow, func(*message.Message) error {
					runs.Add(1)
					return nil
				})

				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				require.ErrorIs(t, b.Run(ctx), failure)

				stats, err := b.outbox.Stats(t.Context())
				require.NoError(t, err)
				require.Equal(t, failure == nil, runs.Load() == 1)
				require.Equal(t, 1-runs.Load(), stats.Pending)
			})
		})
	}
}
