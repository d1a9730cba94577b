package pipeline

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

var logPausedUnacked = logline.Advisory{
	Event:   "paused_message_unacked",
	Message: "WARNING: a paused message stays unacknowledged",
	Detail:  "The message cannot be stored in the inbox. During a long pause, the broker can drop or dead-letter it, for example at its delivery limit. GoChannel loses it at shutdown.",
	Remedy:  "Keep the pause short. See docs/console-and-cli.md#where-messages-wait for the settings that let the inbox store paused messages.",
}

var logPausedStored = logline.Info{
	Event:   "paused_message_stored_at_shutdown",
	Message: "WARNING: a held message was stored at shutdown",
	Detail:  "A nack would have removed the paused message from its queue, so it is in the retry queue. Later messages can overtake it.",
	Remedy:  "If EnableAccepted is off, turn it on or run an inbox subscriber, so that the message is delivered.",
}

// DeadHookWithTopic is the reason in the warning about a dead hook beside a dead-letter topic.
const DeadHookWithTopic = "failed messages go to the dead-letter topic, which has two outcomes: " +
	"a broker's message that has not failed before runs no hook; " +
	"a retried, replayed, accepted or throttled message runs the hook and also goes to the topic, so a requeue can process it after its compensation"

// LogErrorSwallowed is logged once per handler.
//
// Effect: If the handler has an inbox, the message becomes a dead letter.
var LogErrorSwallowed = logline.Risk{
	Event:   "handler_error_swallowed",
	Message: "WARNING: a middleware swallowed a handler's error",
	Detail:  "A middleware such as IgnoreErrors acks the message, although the handler's transaction was rolled back and its messages were discarded. If the handler has an inbox, the message is stored as a dead letter, and the dead hook does not run.",
	Remedy:  "To commit that work, wrap the handler function with the middleware instead of adding it to the router. If the rollback is intended, add this event to AcceptWarnings.",
}
