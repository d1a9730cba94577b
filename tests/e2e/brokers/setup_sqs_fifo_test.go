//go:build matrix

package brokers

// Before you copy this setup, read its warnings in docs/transports.md. Further notes:
//   - MessageDeduplicationId is random, so that SQS also delivers a republished message.
//   - router.Parallel handles different groups concurrently, and keeps the order within each group.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"regexp"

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

// fifoMarshaler adds the ordering key to the metadata. It hashes a key that is not a valid group ID.
type fifoMarshaler struct{}

func (fifoMarshaler) Marshal(msg *message.Message) (*types.Message, error) {
	group := cmp.Or(outboxstore.FromMessage("", msg).OrderingKey, msg.Metadata.Get("message_group"), msg.UUID)
	if !sqsGroup.MatchString(group) {
		group = fmt.Sprintf("%x", sha256.Sum256([]byte(group)))
	}
	msg = msg.Copy()
	msg.Metadata.Set("message_group", group)
	return sqsMarshaler{}.Marshal(msg)
}

var sqsGroup = regexp.MustCompile(`^[!-~]{1,128}$`)

// Pass router.Configure(subscriber, fifoConfig) to the handler.
var fifoConfig = router.SubscriberConfig{
	Ordered:     router.On,
	OrderingKey: func(msg *message.Message) string { return msg.Metadata.Get("message_group") },
}
