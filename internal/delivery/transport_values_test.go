package delivery

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
)

func TestWithoutTransportKeepsOnlyRouterValues(t *testing.T) {
	type subscriberKey struct{}
	ctx := context.WithValue(t.Context(), subscriberKey{}, "subscriber")
	for _, key := range routerKeys {
		ctx = context.WithValue(ctx, key, "router")
	}

	ctx = (&Delivery{Context: ctx}).WithoutTransport(ctx)
	require.Equal(t, "router", message.HandlerNameFromCtx(ctx))
	require.Equal(t, "router", message.SubscribeTopicFromCtx(ctx))
	require.Nil(t, ctx.Value(subscriberKey{}))
}
