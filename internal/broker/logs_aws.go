package broker

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

// These lines report a message that SQS or SNS might not deliver unchanged. See [CheckAWS].
var (
	// The message exceeds a limit; see docs/transports.md#aws-message-limits.
	//
	// Effect: The message is rejected before it is sent.
	logAWSMessageInvalid = logline.Caution{
		Event:   "aws_message_invalid",
		Message: "WARNING: AWS may alter or reject a message",
		Detail:  "The message cannot arrive unchanged, unless the publisher's wrapper or GenerateSendMessageInput encodes it.",
		Remedy:  "Correct the message, or encode it in the publisher's Marshaler.",
	}
	// Effect: The message is rejected before it is sent.
	logSNSUndeliverable = logline.Caution{
		Event:   "sns_message_exceeds_sqs_limits",
		Message: "WARNING: SNS may discard a message",
		Detail:  "SNS accepts the message, but cannot deliver it unchanged to an SQS subscription with raw delivery, the default of watermill-aws.",
		Remedy:  "Correct the message. If the topic has no such subscription, accept this warning.",
	}
	// Effect: The message is rejected before it is sent.
	logAWSNoDeduplicationID = logline.Caution{
		Event:   "aws_deduplication_id_missing",
		Message: "WARNING: FIFO message has no deduplication ID",
		Detail:  "AWS rejects the message. With ContentBasedDeduplication, it instead discards the message if another had the same payload in the last five minutes.",
		Remedy:  "Set MessageGroupId and MessageDeduplicationId, as docs/transports.md describes. If a wrapper of the publisher sets them, accept this warning.",
	}
)
