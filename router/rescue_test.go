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
)

// rescuingSubscriber offers a rescue. The test sends its messages.
type rescuingSubscriber struct {
	out    chan *message.Message
	ctx    context.Context
	rescue *broker.Rescue
}

func (s *rescuingSubscriber) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	s.rescue = broker.OfferRescue(ctx)
	s.ctx = ctx
	context.AfterFunc(ctx, func() { close(s.out) })
	return s.out, nil
}

func (*rescuingSubscriber) Close() error { return nil }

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
				b := newBench(t)
				s := &rescuingSubscriber{out: make(chan *message.Message)}
				b.AddConsumerHandler("billing", "orders", s, func(*message.Message) error {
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
				require.NoError(t, s.ctx.Err(), "the subscription has ended")

				for _, id := range []string{"a", "b"} {
					ctx := delivery.WithBrokerInfo(s.ctx, delivery.BrokerInfo{NearDeliveryLimit: true})
					msg := message.NewMessageWithContext(ctx, id, nil)
					s.out <- msg
					testutil.Receive(t, "the message's ack", msg.Acked())
				}

				if c.finishes {
					s.rescue.EndScan()
				}

				require.NoError(t, running.Wait())
				require.Equal(t, c.finishes, time.Since(began) < time.Second) // by the fake clock
				require.Less(t, time.Since(began), b.cfg.CloseTimeout)
			})
		})
	}
}
