package outboxstore

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

// Lines about the broker. Package queue declares the lines that the forwarder shares with the inbox.
var (
	logBrokerUnavailable = logline.Error{
		Event:   "outbox_broker_unavailable",
		Message: "The broker takes no outbox messages",
		Detail:  "The publisher reported an outage, or 10 consecutive publish attempts failed with unclassified errors. Publishing is paused and is retried with backoff. No rejections are counted.",
		Remedy:  "Check the broker.",
	}
	logBrokerRecovered = logline.Info{
		Event:   "outbox_broker_recovered",
		Message: "The broker takes outbox messages again",
		Detail:  "The broker is available again, and publishing has resumed.",
	}
	logClassifyPanicked = logline.Error{
		Event:   "outbox_classify_panicked",
		Message: "Outbox error classifier panicked",
		Detail:  "ForwarderConfig.Classifier panicked. The publish error is treated as unclassified, and the message will be retried.",
		Remedy:  "Fix the classifier.",
	}
	logTopicBusy = logline.Error{
		Event:   "outbox_topic_busy",
		Message: "Outbox messages of this topic wait",
		Detail:  "Messages of this topic are delayed because their destination is temporarily not accepting them. They are retried with backoff. Other topics are still published, except for messages that follow a delayed one with the same ordering key.",
		Remedy:  "Check the error. Common causes are a full queue and an exchange that cannot be declared.",
	}
	logFailureUnclassified = logline.Error{
		Event:   "outbox_failure_unclassified",
		Message: "Outbox message failed, nothing else was there to publish",
		Detail:  "The error does not show whether the message or an outage caused the failure, and no other message was published that would rule out an outage. The message will be retried, and no rejection is counted.",
		Remedy:  "Check the error.",
	}
)

var (
	logTopicPaused = logline.Info{
		Event:   "outbox_topic_paused",
		Message: "Outbox topic is paused",
		Detail:  "The topic's messages stay in the outbox until it is resumed.",
	}
	logTopicResumed = logline.Info{
		Event:   "outbox_topic_resumed",
		Message: "Outbox topic is resumed",
		Detail:  "The topic's messages are published again, unless another pause matches it.",
	}
)

var logNotReceived = logline.Info{
	Event:   "outbox_message_not_received",
	Message: "WARNING: an outbox message missed its handler",
	Detail:  "A message was published to a GoChannel, but a wrapper of the publisher or the subscriber did not pass its ID to an idle handler within PublishTimeout. The message counts as published. If the wrapper still holds it, a restart loses it.",
	Remedy:  "Filter messages in a middleware instead of a wrapper, and keep their IDs. If the wrapper delays messages, raise ForwarderConfig.PublishTimeout.",
}

var logFilterIgnored = logline.Info{
	Event:   "outbox_filter_ignored",
	Message: "WARNING: outbox source ignores the topic filter",
	Detail:  "A wrapper of the outbox claimed messages of an excluded topic. The forwarder releases them unpublished. A backlog of such messages can block the selected topics.",
	Remedy:  "In the wrapper's Claim, pass on the ClaimRequest that it receives, or a changed copy.",
}
