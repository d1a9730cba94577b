package leased

import (
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

var (
	logCompletionFailed = logline.Debug{
		Event:   "completion_failed",
		Message: "Recording a leased handler's success failed",
		Detail:  "The transaction that records a leased handler's success has failed, for example in a function of OnComplete. It is retried without the handler.",
	}
	logSuccessNotStored = logline.Error{
		Event:   "success_not_stored",
		Message: "A leased handler's success could not be stored",
		Detail:  "A leased handler returned nil, but its success has neither committed nor been stored. The write is retried until shutdown. If it never succeeds, the handler runs again, and the message can then be canceled or compensated.",
		Remedy:  "Check the database.",
	}
	logLeaseLost = logline.Info{
		Event:   "handler_lease_lost",
		Message: "WARNING: lease lost while the handler was running",
		Detail:  "The lease, which reserves the message for this delivery, has expired or was taken over. This delivery does not mark the message as processed, and its outgoing messages are discarded. Another delivery handles the message, so the handler's other effects can happen twice.",
		Remedy:  "Raise Lease, or find out why the process or the database stalled. Behind a pooler, check that it has a free connection for renewals.",
	}
	logLeaseNotReleased = logline.Error{
		Event:   "handler_lease_release_failed",
		Message: "Message could not be freed after its handler failed",
		Detail:  "The lease could not be released. The message can be retried once the lease has expired.",
	}
)
