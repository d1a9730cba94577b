package broker_test

import (
	"context"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
)

type privateField struct{ inner message.Subscriber }

type twoFields struct{ a, b message.Subscriber }

type guardedField struct {
	sync.Mutex
	inner message.Subscriber
}

type closure func() message.Subscriber

func (c closure) Unwrap() message.Subscriber { return c() }

func (*privateField) Subscribe(context.Context, string) (<-chan *message.Message, error) {
	return nil, nil
}
func (*twoFields) Subscribe(context.Context, string) (<-chan *message.Message, error) {
	return nil, nil
}
func (*guardedField) Subscribe(context.Context, string) (<-chan *message.Message, error) {
	return nil, nil
}
func (closure) Subscribe(context.Context, string) (<-chan *message.Message, error) { return nil, nil }
func (*privateField) Close() error                                                 { return nil }
func (*twoFields) Close() error                                                    { return nil }
func (*guardedField) Close() error                                                 { return nil }
func (closure) Close() error                                                       { return nil }

// A22: Inspect finds a subscriber inside a wrapper, unless that is ambiguous or unsafe.
func TestA22_InspectLooksThroughWrappers(t *testing.T) {
	kafka := broker.NamedSubscriber("kafka.Subscriber")
	decorated, err := message.MessageTransformSubscriberDecorator(func(*message.Message) {})(kafka)
	require.NoError(t, err)
	cycle := &privateField{}
	cycle.inner = cycle

	for name, test := range map[string]struct {
		subscriber message.Subscriber
		want       broker.Ordering
	}{
		"Watermill's decorator": {decorated, broker.Ordered},
		"embedded":              {struct{ message.Subscriber }{decorated}, broker.Ordered},
		"embedded with a mutex": {&struct {
			sync.Mutex
			message.Subscriber
		}{Subscriber: kafka}, broker.Unknown},
		"multiplexer": {struct {
			message.Subscriber
			byTopic map[string]message.Subscriber
		}{Subscriber: kafka}, broker.Unknown},
		"Unwrap panics":              {closure(nil), broker.Unknown},
		"private field":              {&privateField{kafka}, broker.Ordered},
		"Unwrap":                     {closure(func() message.Subscriber { return kafka }), broker.Ordered},
		"Unwrap returns nil":         {closure(func() message.Subscriber { return nil }), broker.Unknown},
		"two subscribers":            {&twoFields{kafka, kafka}, broker.Unknown},
		"private field with a mutex": {&guardedField{inner: kafka}, broker.Unknown},
		"nil field":                  {&privateField{(*privateField)(nil)}, broker.Unknown},
		"cycle":                      {cycle, broker.Unknown},
	} {
		assert.Equal(t, test.want, broker.Inspect("orders", 5, test.subscriber).Ordering, name)
	}
}

// D6: the name for the log does not come from an unknown String method, which can contain an address with a password.
func TestD6_InspectNamesTheType(t *testing.T) {
	assert.Equal(t, "broker.named", broker.Inspect("orders", 5, broker.NamedSubscriber("amqp://user:secret@host")).Name)
}
