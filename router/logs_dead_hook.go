package router

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

var logDeadHookSkipped = logline.Risk{
	Event:   "dead_hook_skipped",
	Message: "WARNING: OnDead may not run for this handler",
	Detail:  "The hook runs only when a store of package inboxstore marks a message as dead.",
}
