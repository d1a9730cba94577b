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
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestB15_ChangedKeyStopsAHandlerThatCannotStoreTheMessage(t *testing.T) {
	for name, test := range map[string]struct {
		change func(context.Context) context.Context
		retry  router.Retry
	}{
		"context values":      {change: withWrapperTenant},
		"no error is retried": {change: withWrapperTenant, retry: router.Retry{Permanent: func(error) bool { return true }}},
		"Aside off":           {change: func(ctx context.Context) context.Context { return ctx }, retry: router.Retry{Aside: router.Off}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				queue := fake.NewQueue(1, 1)
				ordersByOtherKey := fake.Wrap(queue, func(ctx context.Context, topic string) (<-chan *message.Message, error) {
					broker.OfferKeyOrder(ctx)
					ctx = delivery.WithBrokerInfo(ctx, delivery.BrokerInfo{IsOrderedByKey: true, OrderingKey: "other"})
					return queue.Subscribe(test.change(ctx), topic)
				})

				cfg := router.SubscriberConfig{Retry: test.retry, OrderingKey: func(msg *message.Message) string { return msg.UUID }}
				b.AddConsumerHandler("billing", "orders", router.Configure(ordersByOtherKey, cfg), func(*message.Message) error {
					t.Error("the handler has run out of order")
					return nil
				})

				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				queue.Send("1")
				err := b.Run(ctx)

				require.ErrorContains(t, err, "ordering_key_changed")
				require.Zero(t, queue.Acks())
				require.Empty(t, b.listDead(t))
			})
		})
	}
}
