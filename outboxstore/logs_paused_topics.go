package outboxstore

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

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
	logPausesUnreadable = logline.Risk{
		Event:   "outbox_pauses_unreadable",
		Message: "WARNING: forwarder cannot read the paused topics",
		Detail:  "The forwarder keeps publishing, and ignores pauses until it can read them.",
		Remedy:  "Follow the advice in the field cause. No restart is needed.",
	}
)
