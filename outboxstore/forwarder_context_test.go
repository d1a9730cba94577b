package outboxstore_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// keepingPublisher keeps the last message, as an in-process broker does.
type keepingPublisher struct{ last *message.Message }

func (p *keepingPublisher) Publish(_ string, messages ...*message.Message) error {
	p.last = messages[0]
	return nil
}

func (*keepingPublisher) Close() error { return nil }

func TestPublishedMessageKeepsItsContext(t *testing.T) {
	store := newStore(t)
	publisher := &keepingPublisher{}
	_, err := store.AppendOwn(t.Context(), outboxstore.Envelope{
		Topic:       "orders",
		OrderingKey: "key",
		Message:     message.NewMessage("1", nil),
	})
	require.NoError(t, err)

	forwarder, err := outboxstore.NewForwarder(store, publisher, outboxstore.ForwarderConfig{})
	require.NoError(t, err)
	_, err = forwarder.RunOnce(t.Context())
	require.NoError(t, err)

	require.NoError(t, publisher.last.Context().Err())
	require.Equal(t, "key", outboxstore.FromMessage("orders", publisher.last).OrderingKey)
}
