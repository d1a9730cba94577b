package ambient

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

var logContextLost = logline.Advisory{
	Event:   "context_lost",
	Message: "WARNING: database call lacks the transaction's context",
	Detail:  "A handler did not pass the context of its transaction. An ambient database refuses the call. With Do, TxOr or LogOnly, its writes are not rolled back, so a retry repeats them. Each path of calls is logged once.",
	Remedy:  "Pass the message's context through the calls in the call_site field, or uow.Detach(ctx) to commit the call separately.",
}
