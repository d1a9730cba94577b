//go:build matrix

package brokers

// Before you copy this setup, read its warnings in docs/transports.md. Further notes:
//   - Nacked messages are redelivered immediately, and unacked messages after a crash.
//   - There is no ackTimeout, because the client extends the deadline while a handler runs, for up
//     to ReceiveSettings.MaxExtension (60 min).
//   - The publisher serves both ordered and unordered subscriptions.

import (
	"cmp"
	"context"
	"errors"
	"time"

	"cloud.google.com/go/pubsub/v2"
	apiv1 "cloud.google.com/go/pubsub/v2/apiv1"
	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-googlecloud/v2/pkg/googlecloud"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/googleapis/gax-go/v2"
	"google.golang.org/api/option"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// createPubSubSubscription runs in a deployment step, before any process publishes.
func createPubSubSubscription(ctx context.Context, client *pubsub.Client, topic, group string, ordered bool) error {
	project := "projects/" + client.Project()
	_, err := client.TopicAdminClient.CreateTopic(ctx, &pubsubpb.Topic{Name: project + "/topics/" + topic})
	if err != nil && status.Code(err) != codes.AlreadyExists {
		return err
	}

	_, err = client.SubscriptionAdminClient.CreateSubscription(ctx, &pubsubpb.Subscription{
		Name:                  project + "/subscriptions/" + topic + "-" + group,
		Topic:                 project + "/topics/" + topic,
		EnableMessageOrdering: ordered,
		ExpirationPolicy:      &pubsubpb.ExpirationPolicy{}, // by default, it expires after 31 inactive days
	})
	if status.Code(err) == codes.AlreadyExists {
		return nil
	}

	return err
}

func newPubSubPublisher(project string, logger watermill.LoggerAdapter, options ...option.ClientOption) (message.Publisher, error) {
	settings := pubsub.DefaultPublishSettings
	settings.CountThreshold = 1 // in a batch, an invalid message also fails the others

	return googlecloud.NewPublisher(googlecloud.PublisherConfig{
		ProjectID:                 project,
		ClientOptions:             options,
		PublishSettings:           &settings,
		DoNotCreateTopicIfMissing: true,
		EnableMessageOrdering:     true,
		Marshaler: googlecloud.NewOrderingMarshaler(func(topic string, msg *message.Message) (string, error) {
			return outboxstore.FromMessage(topic, msg).OrderingKey, nil
		}),
		EnableMessageOrderingAutoResumePublishOnError: true, // by default, one failure blocks its key
	}, logger)
}

func newPubSubSubscriber(project, group string, inFlight int, logger watermill.LoggerAdapter, options ...option.ClientOption) (message.Subscriber, error) {
	// By default, the client backs off for up to 60 s after an outage, and a shutdown waits for that.
	reconnect := gax.WithRetry(func() gax.Retryer {
		return gax.OnCodes([]codes.Code{codes.Unavailable}, gax.Backoff{Max: 5 * time.Second})
	})
	return googlecloud.NewSubscriber(googlecloud.SubscriberConfig{
		ProjectID:                        project,
		ClientOptions:                    options,
		GenerateSubscriptionName:         googlecloud.TopicSubscriptionNameWithSuffix("-" + group),
		DoNotCreateSubscriptionIfMissing: true,
		ClientConfig: &pubsub.ClientConfig{
			SubscriptionAdminCallOptions: &apiv1.SubscriptionAdminCallOptions{StreamingPull: []gax.CallOption{reconnect}},
		},
		ReceiveSettings: pubsub.ReceiveSettings{
			MaxOutstandingMessages:     inFlight,         // the default is 1,000
			MaxDurationPerAckExtension: 10 * time.Second, // shortens the redelivery delay after a crash
		},
		Unmarshaler: googlecloud.NewOrderingUnmarshaler(func(key string, msg *message.Message) error {
			delete(msg.Metadata, "ordering_key") // the producer may have copied it from another message
			if key != "" {
				msg.Metadata.Set("ordering_key", key)
			}
			return nil
		}),
	}, logger)
}

// Pass router.Configure(subscriber, pubSubConfig(ordered)) to the handler.
func pubSubConfig(ordered bool) router.SubscriberConfig {
	if !ordered {
		return router.SubscriberConfig{Ordered: router.Off}
	}

	return router.SubscriberConfig{
		Ordered: router.On,
		OrderingKey: func(msg *message.Message) string {
			return cmp.Or(msg.Metadata.Get("ordering_key"), msg.UUID) // a failed message without a key would stay in flight
		},
	}
}

// Set router.Config.Forwarder.Classifier to outboxstore.ClassifierFunc(classifyPubSub).
func classifyPubSub(err error) error {
	switch code := status.Code(err); {
	case code == codes.InvalidArgument, errors.Is(err, pubsub.ErrOversizedMessage):
		return outboxstore.ErrRejected
	case code == codes.NotFound, errors.Is(err, googlecloud.ErrTopicDoesNotExist):
		return outboxstore.ErrBusy
	}
	return nil // the client retries during an outage, so Publish only times out
}
