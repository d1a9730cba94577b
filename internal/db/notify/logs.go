package notify

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

var (
	// The field "cause" has the reason.
	logUnavailable = logline.Info{
		Event:   "notifications_unavailable",
		Message: "Cannot listen for notifications, polling instead",
		Detail:  "Messages that other processes commit wait for the next poll. No message is lost.",
		Remedy:  "For lower latency, pass a pool that connects directly to PostgreSQL to UnitOfWork.WithNotifications.",
	}
	// Logged once per outage.
	logInterrupted = logline.Info{
		Event:   "notifications_interrupted",
		Message: "Notification connection failed, reconnecting",
		Detail:  "Until it reconnects, messages that other processes commit wait for the next poll. No message is lost.",
	}
	logResumed = logline.Info{
		Event:   "notifications_resumed",
		Message: "Listening for notifications again",
	}
)
