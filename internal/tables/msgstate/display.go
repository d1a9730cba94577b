package msgstate

// GivenUp is displayed instead of [NoError]. GiveUp, the operator's command that makes a message dead, stores
// NoError for any message that has never failed. That text blames an ordering key, which would mislead for a
// message that was only paused or scheduled.
const GivenUp = "given up before any attempt failed"

// DisplayError returns the text to display for the stored error of a message.
func DisplayError(stored string) string {
	if stored == NoError {
		return GivenUp
	}
	return stored
}
