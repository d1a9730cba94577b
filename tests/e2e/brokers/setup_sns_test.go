//go:build matrix

package brokers

// Before you copy this setup, read its warnings in docs/transports.md. Further notes:
//   - It needs createSQSQueue, classifyAWS and checkSQSLimits from setup_sqs_test.go.
//   - account is the AWS account ID.
//   - If a wrapper encodes messages, accept the warning that the original message causes.

import (
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmsns "github.com/ThreeDotsLabs/watermill-aws/sns"
	wmsqs "github.com/ThreeDotsLabs/watermill-aws/sqs"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sns"
)

// createSNSSubscription runs in a deployment step, before any process publishes.
func createSNSSubscription(ctx context.Context, cfg aws.Config, account, topic, group string, ackTimeout time.Duration) error {
	if _, err := sns.NewFromConfig(cfg).CreateTopic(ctx, &sns.CreateTopicInput{Name: &topic}); err != nil {
		return err
	}

	if err := createSQSQueue(ctx, cfg, topic+"-"+group, ackTimeout); err != nil {
		return err
	}

	subscriber, err := newSNSSubscriber(cfg, account, group, watermill.NopLogger{})
	if err != nil {
		return err
	}

	return errors.Join(subscriber.SubscribeInitializeWithContext(ctx, topic), subscriber.Close())
}

func newSNSPublisher(cfg aws.Config, account string, logger watermill.LoggerAdapter) (message.Publisher, error) {
	topics, err := wmsns.NewGenerateArnTopicResolver(account, cfg.Region)
	if err != nil {
		return nil, err
	}

	publisher, err := wmsns.NewPublisher(wmsns.PublisherConfig{AWSConfig: cfg, TopicResolver: topics, DoNotCreateTopicIfNotExists: true}, logger)
	if err != nil {
		return nil, err
	}

	return rawPublisher{publisher}, nil
}

// rawPublisher rejects a message that SNS would accept, but could not deliver to SQS.
type rawPublisher struct{ message.Publisher }

func (p rawPublisher) Publish(topic string, messages ...*message.Message) error {
	for _, msg := range messages {
		if err := checkSQSLimits(msg); err != nil {
			return err
		}
	}
	return p.Publisher.Publish(topic, messages...)
}

func newSNSSubscriber(cfg aws.Config, account, group string, logger watermill.LoggerAdapter) (*wmsns.Subscriber, error) {
	topics, err := wmsns.NewGenerateArnTopicResolver(account, cfg.Region)
	if err != nil {
		return nil, err
	}

	return wmsns.NewSubscriber(wmsns.SubscriberConfig{
		AWSConfig:                  cfg,
		TopicResolver:              topics,
		DoNotCreateSqsSubscription: true,
		GenerateSqsQueueName: func(_ context.Context, arn wmsns.TopicArn) (string, error) {
			topic, err := wmsns.ExtractTopicNameFromTopicArn(arn)
			return string(topic) + "-" + group, err
		},
	}, wmsqs.SubscriberConfig{AWSConfig: cfg, DoNotCreateQueueIfNotExists: true}, logger)
}
