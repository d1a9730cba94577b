package transport_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

type overridesMethod struct{ *rabbitmq.Subscriber }

func (overridesMethod) InOrder() bool { return true }

type overridesProperties struct{ *rabbitmq.Subscriber }

func (overridesProperties) TransportProperties(string) inbox.TransportProperties {
	return inbox.TransportProperties{Ordering: inbox.OrderedByTopic, InFlight: 1}
}

func TestA22_OutermostStatementWins(t *testing.T) {
	s, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: wmamqp.NewDurableQueueConfig("amqp://127.0.0.1:1/")}, watermill.NopLogger{})
	require.NoError(t, err)
	assert.Equal(t, inbox.TransportProperties{Ordering: inbox.Unordered, InFlight: 16, Nack: inbox.NackRequeues}, s.TransportProperties("orders"))
	for _, ordered := range []message.Subscriber{s.WithInFlight(1), overridesMethod{s}, overridesProperties{s}} {
		traits := transport.Inspect("orders", 5, ordered)
		assert.Equal(t, []any{transport.Ordered, false}, []any{traits.Ordering, traits.Concurrent}, "%T", ordered)

		traits = transport.InspectWith(inbox.TransportProperties{Ordering: inbox.Unordered, InFlight: 3, Nack: inbox.NackDeadLetters}, "orders", 5, ordered)
		assert.Equal(t, []any{transport.Unordered, 3, true, true}, []any{traits.Ordering, traits.InFlight, traits.Concurrent, traits.DeadLetters}, "%T", ordered)
		assert.Equal(t, transport.Inspect("orders", 5, s).HoldLimit, traits.HoldLimit, "more nacks would use up a delivery limit")
	}
}
