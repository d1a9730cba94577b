package middleware

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

// Stalled handler transactions.
var (
	logPoolExhausted = logline.Error{
		Event:   "connection_pool_exhausted",
		Message: "Connection pool is exhausted and handlers are stalled",
		Detail:  "Handler transactions hold connections while other callers wait for one. If a handler queries the pool directly, it is among those callers, and the pool is deadlocked.",
		Remedy:  "Run the handlers' queries on the transaction from uow.Tx. Otherwise raise the pool size, and set SpareConnections to a positive number that covers their direct queries. Use leased mode for slow handlers.",
	}
	logHandlersStalled = logline.Info{
		Event:   "handler_transactions_stalled",
		Message: "WARNING: handler transactions are making no progress",
		Detail:  "Handler transactions are open, and none has begun or ended for the time in the stalled_for field.",
		Remedy:  "Run the handlers' queries on the transaction from uow.Tx. Use leased mode for slow handlers.",
	}
)
