package messages

// State names in text output. JSON output uses different names for some of these states.
const (
	statePending   = "pending"
	stateBlocked   = "blocked"
	statePaused    = "paused"
	stateScheduled = "scheduled"
	stateRunning   = "running"
	stateRetrying  = "retrying"
	stateDead      = "dead"
	stateProcessed = "processed"
	statePublished = "published"
	stateCanceled  = "canceled"
	stateEdited    = "edited" // the original version of an edited message
)

// stateAny is the value of --state that lists all stored messages.
const stateAny = "any"

// isDueWithoutFailure reports whether a message in this state is unclaimed, is due, and has not failed.
func isDueWithoutFailure(state string) bool {
	return state == statePending || state == stateBlocked || state == statePaused
}
