package router_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
)

// Each restart counts toward the delivery limit, so restarts that interrupt the rescue lose messages.
func TestA23_ShutdownFinishesTheRescue(t *testing.T) {
	for name, c := range map[string]struct {
		byClose  bool // instead of canceling the context
		finishes bool // the rescue ends before the close timeout
	}{
		"cancel":  {finishes: true},
		"close":   {byClose: true, finishes: true},
		"timeout": {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var rescue *broker.Rescue
				var subscribed context.Context
				messages := make(fake.Subscription)
				rescuing := fake.BeforeSubscribe(messages, func(ctx context.Context) {
					rescue = broker.OfferRescue(ctx)
					subscribed = ctx
				})

				b := newBench(t)
				b.AddConsumerHandler("billing", "orders", rescuing, func(*message.Message) error {
					t.Error("the handler ran during the shutdown")
					return nil
				})

				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()

				running, err := testutil.Start(ctx, b)
				require.NoError(t, err)
				began := time.Now()

				if c.byClose {
					go func() { _ = b.Close() }()
				} else {
					cancel()
				}

				synctest.Wait()
				require.NoError(t, subscribed.Err(), "the subscription has ended")

				for _, id := range []string{"a", "b"} {
					ctx := delivery.WithBrokerInfo(subscribed, delivery.BrokerInfo{NearDeliveryLimit: true})
					msg := message.NewMessageWithContext(ctx, id, nil)
					messages <- msg
					testutil.Receive(t, "the message's ack", msg.Acked())
				}

				if c.finishes {
					rescue.EndScan()
				}

				require.NoError(t, running.Wait())
				require.Equal(t, c.finishes, time.Since(began) < time.Second) // by the fake clock
				require.Less(t, time.Since(began), b.cfg.CloseTimeout)
			})
		})
	}
}
