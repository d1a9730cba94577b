package wakeup

import (
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// Retries and replays need a handler for that topic on the subscriber from inboxstore.NewSubscriber.
var logRetryTopicNotSubscribed = logline.Advisory{
	Event:   "inbox_retry_topic_not_subscribed",
	Message: "WARNING: a failed message waits in the inbox, but no inbox subscriber of this process has its topic",
	Detail:  "A failed message was stored in the inbox, but this process cannot retry or replay it: its inbox subscribers for this consumer receive only other topics.",
	Remedy:  "Subscribe the inbox subscriber to the topic on which the message arrived from the broker.",
}
