package subscriber

import (
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// Expired leases of stored messages.
var (
	// The field "seq" names the first of the messages.
	logLeasesExpired = logline.Info{
		Event:   "stored_leases_expired",
		Message: "Leases expired; the messages back off",
		Detail:  "Their deliveries did not finish, probably because a process crashed.",
		Remedy:  "If this repeats, run watermill-inbox failures to find the message.",
	}
	logExpiryNotRecorded = logline.Error{
		Event:   "expired_lease_not_recorded",
		Message: "Expired leases could not be recorded",
		Detail:  "The messages are delivered without a backoff.",
		Remedy:  "Check the database.",
	}
)

var (
	logSubscriptionOutcomesUnsaved = logline.Error{
		Event:   "inbox_subscription_outcomes_unsaved",
		Message: "Inbox subscription ended before everything was written back",
		Detail:  "The subscription stopped before it saved the acks and nacks of some messages to the database. Those messages can be delivered again once their leases expire.",
	}

	logHandleTimeoutExceeded = logline.Error{
		Event:   "handle_timeout_exceeded",
		Message: "Stored message ran longer than HandleTimeout",
		Detail:  "The handler may be hung. It occupies a worker, and keeps any transaction open, until it returns.",
		Remedy:  "Give its remote calls the message's context and a timeout, or raise HandleTimeout. See docs/monitoring/runbook.md#a-handler-hangs.",
	}
)
