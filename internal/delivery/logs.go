package delivery

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

// Logged once per handler.
//
// Effect: The call fails. A message whose handler returns that error is retried, and then becomes a dead letter.
var logRepublished = logline.Risk{
	Event:   "message_republished",
	Message: "WARNING: a handler republishes a message's ID",
	Detail:  "The handler sends a message with the incoming ID or idempotency key to its own topic or consumer. The inbox would not deliver that message.",
	Remedy:  "Give the message a new ID and, if it has one, a new idempotency key, or return an error to retry it. If the destination is another broker or database, add this event to the handler's AcceptWarnings.",
}
