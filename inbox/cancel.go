package inbox

// StateCanceled means that the message was canceled, or erased before it was processed or
// published. It is not delivered again, and its ID stays in use until its row is purged.
const StateCanceled State = "canceled"

// ChangeResult is the result of canceling or rescheduling a message. A call that is too late, or
// finds no message, is not an error.
type ChangeResult struct {
	// InTime reports whether the message is now canceled or rescheduled, as requested. If it is
	// false, nothing was changed, and State gives the reason.
	InTime bool
	// State is the state of the message after the call. It is empty if the message was not found.
	State State
	// Succeeded reports that a cancellation is too late because the message's leased handler has
	// already succeeded. That success has not committed, so State is still unfinished.
	Succeeded bool
}
