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
	logPausesUnavailable = logline.Info{
		Event:   "consumer_pauses_unavailable",
		Message: "WARNING: consumers cannot be paused",
		Detail:  "The router ignores pauses until it can read them. It needs no restart.",
	}
)
