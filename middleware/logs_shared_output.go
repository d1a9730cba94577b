package middleware

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

var logSharedOutputSeparate = logline.Info{
	Event:   "shared_transaction_output_separate",
	Message: "Returned messages are inserted per handler call",
	Detail:  "The messages that the handlers of a shared transaction returned could not be inserted together. The transaction is retried, and for one minute each handler call inserts its own messages.",
}
