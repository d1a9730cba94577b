//go:build matrix

package brokers

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"unicode/utf8"

	"github.com/ThreeDotsLabs/watermill"
	wmsqs "github.com/ThreeDotsLabs/watermill-aws/sqs"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func newFIFOPublisher(cfg aws.Config, logger watermill.LoggerAdapter) (message.Publisher, error) {
	return wmsqs.NewPublisher(wmsqs.PublisherConfig{
		AWSConfig:                   cfg,
		DoNotCreateQueueIfNotExists: true,
		Marshaler:                   fifoMarshaler{},
		GenerateSendMessageInput: func(_ context.Context, url wmsqs.QueueURL, msg *types.Message) (*sqs.SendMessageInput, error) {
			return &sqs.SendMessageInput{
				QueueUrl:               aws.String(string(url)),
				MessageBody:            msg.Body,
				MessageAttributes:      msg.MessageAttributes,
				MessageGroupId:         msg.MessageAttributes["message_group"].StringValue,
				MessageDeduplicationId: aws.String(watermill.NewUUID()), // leaves deduplication to the inbox
			}, nil
		},
	}, logger)
}

// fifoMarshaler adds the ordering key to the metadata, and checks the message limits.
type fifoMarshaler struct{}

func (fifoMarshaler) Marshal(msg *message.Message) (*types.Message, error) {
	group := cmp.Or(outboxstore.FromMessage("", msg).OrderingKey, msg.UUID)
	msg = msg.Copy()
	msg.Metadata.Set("message_group", group)
	if err := checkSQSLimits(msg); err != nil {
		return nil, err
	}
	return wmsqs.DefaultMarshalerUnmarshaler{}.Marshal(msg)
}

var sqsText = regexp.MustCompile(`^[\t\n\r\x20-\x{FFFD}\x{10000}-\x{10FFFF}]+$`)

func checkSQSLimits(msg *message.Message) error {
	if n := len(msg.Metadata) + 1; n > 10 {
		return outboxstore.Rejected(fmt.Errorf("the ID and the metadata need %d attributes, but SQS allows 10; remove metadata", n))
	}
	texts := map[string]string{"the payload": string(msg.Payload), "the message ID": msg.UUID}
	for key, value := range msg.Metadata {
		texts[fmt.Sprintf("the metadata entry %q", key)] = value
	}
	for field, text := range texts {
		if !utf8.ValidString(text) || !sqsText.MatchString(text) {
			return outboxstore.Rejected(fmt.Errorf("%s must be non-empty UTF-8 without control characters; encode it", field))
		}
	}
	return nil
}

// Pass router.Configure(subscriber, fifoConfig) to the handler.
var fifoConfig = router.SubscriberConfig{
	Ordered:     router.On,
	OrderingKey: func(msg *message.Message) string { return msg.Metadata.Get("message_group") },
}
