package middleware

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

var logIsolationIgnored = logline.Risk{
	Event:   "isolation_level_ignored",
	Message: "WARNING: nested transaction gets a weaker isolation level",
	Detail:  "The handler's transaction has already begun, so its level cannot change. Concurrent updates can overwrite each other.",
	Remedy:  "Set SubscriberConfig.Isolation to that level, or UnitOfWorkConfig.Isolation on a plain router. With a Joiner, set it in the subscriber too.",
}
