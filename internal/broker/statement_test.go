package broker_test

import (
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/transport"
)

type overridesMethod struct{ *rabbitmq.Subscriber }

func (overridesMethod) InOrder() bool { return true }

type overridesProperties struct{ *rabbitmq.Subscriber }

func (overridesProperties) TransportProperties(string) transport.Properties {
	return transport.Properties{Ordering: transport.OrderedByTopic, InFlight: 1}
}

func TestA22_OutermostStatementWins(t *testing.T) {
	s, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: wmamqp.NewDurableQueueConfig("amqp://127.0.0.1:1/")}, watermill.NopLogger{})
	require.NoError(t, err)
	assert.Equal(t, transport.Properties{Ordering: transport.Unordered, InFlight: 16, Nack: transport.NackRequeues}, s.TransportProperties("orders"))

	for _, ordered := range []message.Subscriber{
		s.WithInFlight(1),
		overridesMethod{s}, struct{ overridesMethod }{overridesMethod{s}}, &struct {
			overridesMethod
			sync.Mutex
		}{overridesMethod: overridesMethod{s}},
		overridesProperties{s}, &struct {
			overridesProperties
			sync.Mutex
		}{overridesProperties: overridesProperties{s}},
	} {
		traits := broker.Inspect("orders", 5, ordered, ordered) // each Configure repeats the layers
		assert.Equal(t, []any{broker.Ordered, false}, []any{traits.Ordering, traits.Concurrent}, "%T", ordered)

		traits = broker.InspectWith(transport.Properties{Ordering: transport.Unordered, InFlight: 3, Nack: transport.NackDeadLetters}, "orders", 5, ordered)
		assert.Equal(t, []any{broker.Unordered, 3, true, true}, []any{traits.Ordering, traits.InFlight, traits.Concurrent, traits.DeadLetters}, "%T", ordered)
		assert.Equal(t, broker.Inspect("orders", 5, s).HoldLimit, traits.HoldLimit, "more nacks would use up a delivery limit")
	}
}

type withoutDeadLetters struct{ *rabbitmq.Subscriber }

func (withoutDeadLetters) DeadLetters(int) bool { return false }

func TestA22_WrapperCanDeclineTheDeadLetterExchange(t *testing.T) {
	cfg := wmamqp.NewDurableQueueConfig("amqp://127.0.0.1:1/")
	cfg.Consume.NoRequeueOnNack = true
	s, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg}, watermill.NopLogger{})
	require.NoError(t, err)
	traits := broker.Inspect("orders", 5, withoutDeadLetters{s})
	assert.False(t, traits.DeadLetters)
	assert.True(t, traits.NackRemoves())
}

type statesBoth struct{ overridesProperties }

func (statesBoth) InOrder() bool { return true }

func TestA22_StatedOrderSurvivesParallel(t *testing.T) {
	both := statesBoth{overridesProperties{new(rabbitmq.Subscriber)}}
	assert.Equal(t, broker.Ordered, broker.Inspect("orders", 5, parallel(t, struct{ message.Subscriber }{both}, 2)).Ordering)
}
