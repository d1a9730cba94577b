package router

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
)

type ownKey struct{}

func routerValues(ctx context.Context) []any {
	return []any{
		message.HandlerNameFromCtx(ctx), message.SubscriberNameFromCtx(ctx), message.SubscribeTopicFromCtx(ctx),
		message.PublisherNameFromCtx(ctx), message.PublishTopicFromCtx(ctx), ctx.Value(ownKey{}),
	}
}

func TestBypassAddsTheValuesOfWatermillsDecorator(t *testing.T) {
	r := message.NewDefaultRouter(nil)
	source := make(fake.Subscriber)
	seen := make(chan context.Context, 1)

	var addValues func(*message.Message)
	r.AddSubscriberDecorators(func(decorated message.Subscriber) (message.Subscriber, error) {
		_, addValues = bypassWatermillDecorator(decorated)
		return decorated, nil
	})

	r.AddHandler("billing", "orders", source, "invoices", &fake.Publisher{},
		func(msg *message.Message) ([]*message.Message, error) {
			seen <- msg.Context()
			return nil, nil
		})

	testutil.Run(t, r)

	parent := context.WithValue(t.Context(), ownKey{}, "own")
	source <- message.NewMessageWithContext(parent, "m", nil)
	want := routerValues(testutil.Receive(t, "the handler's context", seen))
	require.NotContains(t, want, "")

	msg := message.NewMessage("m", nil)
	allocations := testing.AllocsPerRun(100, func() {
		msg.SetContext(parent)
		addValues(msg)
	})

	require.Equal(t, want, routerValues(msg.Context()))
	require.InDelta(t, 1, allocations, 0)
}

// A later Watermill release may add a value that differs between messages.
func TestBypassDoesNotReuseAnUnknownValue(t *testing.T) {
	decorated, err := message.MessageTransformSubscriberDecorator(func(msg *message.Message) {
		msg.SetContext(context.WithValue(msg.Context(), ownKey{}, msg.UUID))
	})(make(fake.Subscriber))
	require.NoError(t, err)

	_, addValues := bypassWatermillDecorator(decorated)
	msg := message.NewMessage("m", nil)
	addValues(msg)

	require.Equal(t, "m", msg.Context().Value(ownKey{}))
}
