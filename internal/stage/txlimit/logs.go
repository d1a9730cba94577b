package txlimit

import (
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// Effect: The call and the delivery fail.
var logIsolationIgnored = logline.Risk{
	Event:   "isolation_level_ignored",
	Message: "WARNING: nested transaction gets a weaker isolation level",
	Detail:  "The handler's transaction has already begun, so its level cannot change. The call and the delivery fail, without a dead hook. If the event is accepted, the call runs at the weaker level, where concurrent updates can overwrite each other.",
	Remedy:  "Set SubscriberConfig.Isolation to that level, or UnitOfWorkConfig.Isolation on a plain router. With a Joiner, set it in the subscriber too.",
}

// Stalled handler transactions.
var (
	// Logged when a pool of two or more connections has been full for 10 seconds with callers waiting,
	// and no handler transaction has begun or ended.
	logPoolExhausted = logline.Error{
		Event:   "connection_pool_exhausted",
		Message: "Connection pool is exhausted and handlers are stalled",
		Detail:  "Handler transactions hold connections while other callers wait for one. If a handler queries the pool directly, it is among those callers, and the pool is deadlocked.",
		Remedy:  "Run the handlers' queries on uow.Ambient or uow.Tx. Otherwise raise the pool size, and set SpareConnections to a positive number that covers their direct queries. Use leased mode for slow handlers.",
	}
	// Logged after 30 seconds. The handlers are slow, blocked or deadlocked; see the field "cause".
	logHandlersStalled = logline.Info{
		Event:   "handler_transactions_stalled",
		Message: "WARNING: handler transactions are making no progress",
		Detail:  "Handler transactions are open, and none has begun or ended for the time in the stalled_for field.",
		Remedy:  "Run the handlers' queries on uow.Ambient or uow.Tx. Use leased mode for slow handlers.",
	}
)
