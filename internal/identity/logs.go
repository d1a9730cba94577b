package identity

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

// LogIDChanged reports that a middleware changed the ID before the inbox received the message.
//
// Strict: The delivery fails. The message is retried, and then becomes a dead letter.
var LogIDChanged = logline.Risk{
	Event:   "middleware_changes_message_id",
	Message: "WARNING: a middleware changes the message id",
	Detail:  "The inbox uses the changed ID, but cannot know it for a message that fails in an earlier middleware. Such a message can be processed twice if it is replayed after the retention period. After a failure, the middlewares run again without the handler and see a success, so they must not delete data that the message needs.",
	Remedy:  "Compute the ID from the delivered message in the MessageID function.",
}
