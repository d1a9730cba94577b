//go:build matrix

package brokers

// Before you copy this setup, read its warnings in docs/transports.md. Further notes:
//   - A subscription handles one message at a time. router.Parallel adds concurrency.
//   - Nacked and unacked messages are redelivered after the VisibilityTimeout (30 s by default).
//   - The publisher ignores the message's context, so only the HTTP client's timeout, such as 30 s,
//     ends a call that hangs.
//   - The payload is sent as text, and the ID and each metadata entry as an attribute. An HTTP
//     caller can supply two of the trace context's entries: tracestate and baggage.
//   - SQS forbids U+FFFE, U+FFFF, and the characters below U+0020 other than tab, CR and LF.
//   - AWS itself checks the size and the attribute names, and classifyAWS recognizes those errors.

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ThreeDotsLabs/watermill"
	wmsqs "github.com/ThreeDotsLabs/watermill-aws/sqs"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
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
	return wmsqs.NewPublisher(wmsqs.PublisherConfig{AWSConfig: cfg, DoNotCreateQueueIfNotExists: true, Marshaler: sqsMarshaler{}}, logger)
}

// sqsMarshaler rejects a message that SQS would alter, even if it comes from a wrapper or bypasses the outbox.
type sqsMarshaler struct{}

func (sqsMarshaler) Marshal(msg *message.Message) (*types.Message, error) {
	if err := checkSQSLimits(msg); err != nil {
		return nil, err
	}
	return wmsqs.DefaultMarshalerUnmarshaler{}.Marshal(msg)
}

var sqsName = regexp.MustCompile(`^[\w-]+(\.[\w-]+)*$`)
var sqsText = regexp.MustCompile(`^[\t\n\r\x20-\x{FFFD}\x{10000}-\x{10FFFF}]+$`)

func checkSQSLimits(msg *message.Message) error {
	if n := len(msg.Metadata) + 1; n > 10 {
		return outboxstore.Rejected(fmt.Errorf("the ID and the metadata need %d attributes, but SQS allows 10; remove metadata", n))
	}

	texts := map[string]string{"the payload": string(msg.Payload), "the message ID": msg.UUID}
	for key, value := range msg.Metadata {
		if !sqsName.MatchString(key) {
			return outboxstore.Rejected(fmt.Errorf("the metadata key %q must consist of ASCII letters, digits, _, - and inner dots; rename it", key))
		}
		texts[fmt.Sprintf("the metadata entry %q", key)] = value
	}

	for field, text := range texts {
		if !utf8.ValidString(text) || !sqsText.MatchString(text) {
			return outboxstore.Rejected(fmt.Errorf("%s must be non-empty UTF-8 without control characters; encode it", field))
		}
	}

	return nil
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
