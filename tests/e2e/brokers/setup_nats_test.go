//go:build release

package brokers

// Before you copy this setup, read its warnings in docs/transports.md. Further notes:
//   - Nacked messages are redelivered immediately, and unacked messages after AckWait (30 s by
//     default). When AckWaitTimeout expires, the handler's context is canceled and its transaction
//     is rolled back.
//   - SubscribersCount sets the number of messages in flight. router.Parallel is equivalent.
//   - With a high maxPending, messages wait in the client's buffer until AckWait expires. A low
//     value can leave subscriptions idle, because the server distributes messages randomly.
//   - The router does not detect that createNATSConsumer was skipped.
//   - JetStream.AutoProvision also uses the topic as the stream name. The error for a dot is
//     "invalid stream name".
//   - TrackMsgId does not replace the inbox. It drops duplicate publishes for a limited time, but
//     does not prevent redeliveries.

import (
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmnats "github.com/ThreeDotsLabs/watermill-nats/v2/pkg/nats"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/nats-io/nats.go"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// createNATSConsumer runs in a deployment step, before any process subscribes.
func createNATSConsumer(js nats.JetStreamContext, topic, group string, ackTimeout time.Duration, maxPending int) error {
	if _, err := js.AddStream(&nats.StreamConfig{Name: topic, Subjects: []string{topic}}); err != nil {
		return err
	}

	_, err := js.AddConsumer(topic, &nats.ConsumerConfig{
		Durable:        group,
		DeliverGroup:   group,
		DeliverSubject: "deliver." + topic + "." + group,
		AckPolicy:      nats.AckExplicitPolicy,
		AckWait:        ackTimeout,
		MaxAckPending:  maxPending,
	})
	return err
}

func newNATSPublisher(url string, logger watermill.LoggerAdapter) (message.Publisher, error) {
	return wmnats.NewPublisher(wmnats.PublisherConfig{
		URL:         url,
		NatsOptions: []nats.Option{nats.MaxReconnects(-1)}, // the default gives up after two minutes
	}, logger)
}

func newNATSSubscriber(url, group string, ackTimeout time.Duration, logger watermill.LoggerAdapter) (message.Subscriber, error) {
	return wmnats.NewSubscriber(wmnats.SubscriberConfig{
		URL:              url,
		NatsOptions:      []nats.Option{nats.MaxReconnects(-1)},
		QueueGroupPrefix: group,
		AckWaitTimeout:   ackTimeout,
		JetStream: wmnats.JetStreamConfig{
			DurablePrefix:    group,
			SubscribeOptions: []nats.SubOpt{nats.ManualAck()}, // by default, unhandled messages can be acked
		},
	}, logger)
}

// Set router.Config.Forwarder.Classifier to outboxstore.ClassifierFunc(classifyNATS).
func classifyNATS(err error) error {
	tooLarge := &nats.APIError{ErrorCode: 10054}
	notStored := &nats.APIError{ErrorCode: 10077}
	switch {
	case errors.Is(err, nats.ErrMaxPayload), errors.Is(err, tooLarge):
		return outboxstore.ErrRejected
	case errors.Is(err, notStored), errors.Is(err, nats.ErrNoStreamResponse): // the stream is full or missing
		return outboxstore.ErrBusy
	}

	return nil
}
