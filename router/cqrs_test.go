package router_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	"github.com/ThreeDotsLabs/watermill/components/requestreply"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
)

type ship struct{ Order string }

// topicRecorder records the topics to which the forwarder publishes.
type topicRecorder struct {
	message.Publisher
	topics chan string
}

func (n topicRecorder) Publish(topic string, messages ...*message.Message) error {
	n.topics <- topic
	return n.Publisher.Publish(topic, messages...)
}

// A12, A5: with AckCommandErrors, request-reply treats a failed command as handled. A nested unit of work rolls
// back the command's writes. The reply is enqueued outside it, so it is still sent.
func TestA12_A5_CommandErrorThatIsAcked(t *testing.T) {
	topics := make(chan string, 10)
	b := newBench(t, func(c *router.Config) { c.Publisher = topicRecorder{Publisher: c.Publisher, topics: topics} })

	subscriber := func() (message.Subscriber, error) { return b.subscriber(), nil }
	backend, err := requestreply.NewPubSubBackend[requestreply.NoResult](requestreply.PubSubBackendConfig{
		Publisher: b.outbox.Publisher(),
		SubscriberConstructor: func(requestreply.PubSubBackendSubscribeParams) (message.Subscriber, error) {
			return subscriber()
		},
		GeneratePublishTopic: func(requestreply.PubSubBackendPublishParams) (string, error) { return "replies", nil },
		GenerateSubscribeTopic: func(requestreply.PubSubBackendSubscribeParams) (string, error) {
			return "replies", nil
		},
		AckCommandErrors: true,
	}, requestreply.BackendPubsubJSONMarshaler[requestreply.NoResult]{})
	require.NoError(t, err)

	processor, err := cqrs.NewCommandProcessorWithConfig(b.Router.Router, cqrs.CommandProcessorConfig{
		GenerateSubscribeTopic: func(cqrs.CommandProcessorGenerateSubscribeTopicParams) (string, error) {
			return "commands", nil
		},
		SubscriberConstructor: func(cqrs.CommandProcessorSubscriberConstructorParams) (message.Subscriber, error) {
			return subscriber()
		},
		Marshaler: cqrs.JSONMarshaler{},
	})
	require.NoError(t, err)

	failHalfway := func(ctx context.Context, _ *ship) error {
		return b.cfg.UnitOfWork.Do(ctx, func(ctx context.Context) error {
			require.NoError(t, b.outbox.Publisher().Publish("shipped", message.NewMessageWithContext(ctx, "half", nil)))
			return errPlanned
		})
	}
	require.NoError(t, processor.AddHandlers(requestreply.NewCommandHandler("ship", backend, failHalfway)))

	bus, err := cqrs.NewCommandBusWithConfig(b.broker, cqrs.CommandBusConfig{
		GeneratePublishTopic: func(cqrs.CommandBusGeneratePublishTopicParams) (string, error) {
			return "commands", nil
		},
		Marshaler: cqrs.JSONMarshaler{},
	})
	require.NoError(t, err)

	stop := testutil.Run(t, b)
	reply, err := requestreply.SendWithReply(t.Context(), bus, backend, &ship{"7"})
	require.NoError(t, err)
	require.ErrorContains(t, reply.Error, errPlanned.Error())

	stop() // shutdown drains the outbox
	require.Equal(t, "replies", testutil.Receive(t, "a forwarded message", topics))
	require.Empty(t, topics)
}
