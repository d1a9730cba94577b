package msgstate

// GivenUp is displayed instead of [NoError], which GiveUp stores for paused and scheduled messages too.
const GivenUp = "given up before any attempt failed"

// DisplayError returns the text to display for the stored error of a message.
func DisplayError(stored string) string {
	if stored == NoError {
		return GivenUp
	}
	return stored
}
