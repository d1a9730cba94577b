package ambient

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

var logContextLost = logline.Advisory{
	Event:   "context_lost",
	Message: "WARNING: database call lacks the transaction's context",
	Detail:  "A handler did not pass the context of its transaction. An ambient database refuses the call. With Do, TxOr or LogOnly, its writes are not rolled back, so a retry repeats them. Each path of calls is logged once.",
	Remedy:  "Pass the message's context through the calls in the call_site field, or uow.Detach(ctx) to commit the call separately.",
}

var logLimitIgnored = logline.Advisory{
	Event:   "ambient_limit_ignored",
	Message: "WARNING: connection limit of an ambient database is ignored",
	Detail:  "SetMaxOpenConns was called on the result of uow.Ambient, where a limit can deadlock handlers. Only the limit of the pool applies, and a pool is unlimited by default.",
	Remedy:  "Call SetMaxOpenConns on the pool that you pass to uow.SQL or uow.SQLX. GORM's DB method returns the ambient database.",
}
