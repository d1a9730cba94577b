package router

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

// Lines about paused consumers.
var (
	logConsumerPaused = logline.Info{
		Event:   "consumer_paused",
		Message: "Consumer is paused",
		Detail:  "Its handlers do not start until it is resumed.",
	}
	logConsumerUnpaused = logline.Info{
		Event:   "consumer_pause_ended",
		Message: "Consumer is no longer paused",
	}
	logFormerNamePaused = logline.Info{
		Event:   "former_consumer_paused",
		Message: "WARNING: the consumer's former name is paused",
		Detail:  "A consumer takes over that pause only at its first startup under the new name. From then on, each name is paused and resumed separately.",
		Remedy:  "Resume the former name when no process uses it any more.",
	}
	logPausesUnavailable = logline.Risk{
		Event:   "consumer_pauses_unavailable",
		Message: "WARNING: consumers cannot be paused",
		Detail:  "The router ignores pauses until it can read them. It needs no restart.",
	}
)
