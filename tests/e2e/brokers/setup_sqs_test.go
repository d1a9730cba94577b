//go:build matrix

package brokers

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmsqs "github.com/ThreeDotsLabs/watermill-aws/sqs"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// createSQSQueue runs in a deployment step.
func createSQSQueue(ctx context.Context, cfg aws.Config, name string, ackTimeout time.Duration) error {
	attributes := map[string]string{
		"VisibilityTimeout":      strconv.Itoa(int(ackTimeout.Seconds())),
		"MessageRetentionPeriod": "1209600", // 14 days; by default, SQS deletes a message after 4
	}
	if strings.HasSuffix(name, ".fifo") {
		attributes["FifoQueue"] = "true"
	}
	_, err := sqs.NewFromConfig(cfg).CreateQueue(ctx, &sqs.CreateQueueInput{QueueName: &name, Attributes: attributes})
	return err
}

func newSQSPublisher(cfg aws.Config, logger watermill.LoggerAdapter) (message.Publisher, error) {
	return wmsqs.NewPublisher(wmsqs.PublisherConfig{AWSConfig: cfg, DoNotCreateQueueIfNotExists: true}, logger)
}

func newSQSSubscriber(cfg aws.Config, logger watermill.LoggerAdapter) (message.Subscriber, error) {
	return wmsqs.NewSubscriber(wmsqs.SubscriberConfig{AWSConfig: cfg, DoNotCreateQueueIfNotExists: true}, logger)
}

// Set router.Config.Forwarder.Classifier to outboxstore.ClassifierFunc(classifyAWS).
func classifyAWS(err error) error {
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		switch api.ErrorCode() {
		case "InvalidParameterValue", "InvalidMessageContents", "InvalidParameter", "ParameterValueInvalid":
			return outboxstore.ErrRejected
		case "QueueDoesNotExist", "AWS.SimpleQueueService.NonExistentQueue", "NotFound", "RequestThrottled", "Throttled":
			return outboxstore.ErrBusy
		}
	}
	switch {
	case errors.As(err, new(*smithyhttp.RequestSendError)):
		return outboxstore.ErrUnavailable
	case strings.HasSuffix(err.Error(), "doesn't exist"): // the publisher did not find the queue
		return outboxstore.ErrBusy
	}
	return nil
}
