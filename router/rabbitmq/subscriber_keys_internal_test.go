package rabbitmq

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

func TestB15_MessageIsStoredBeforeTheConsumerTimeout(t *testing.T) {
	for _, stores := range []bool{true, false} {
		c := &consumer{subscription: &subscription{subscriber: &Subscriber{}, rescuer: &broker.Rescue{CanStore: func(context.Context) bool { return stores }}}}
		k := &keyedMessage{tag: 1, template: message.NewMessage("m", nil), arrivedAt: time.Now()}
		msg, _ := c.copyForDelivery(t.Context(), k)
		require.False(t, delivery.BrokerInfoIn(msg.Context()).NearDeliveryLimit)

		k.arrivedAt = k.arrivedAt.Add(-maxKeyQueueWait - time.Second)
		msg, _ = c.copyForDelivery(t.Context(), k)
		require.Equal(t, stores, delivery.BrokerInfoIn(msg.Context()).NearDeliveryLimit)
	}
}
