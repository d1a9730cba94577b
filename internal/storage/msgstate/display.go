package msgstate

// GivenUp is displayed instead of [NeverFailedText]. GiveUp, the operator's command that makes a message dead, stores
// NeverFailedText for a waiting message that has never failed. NeverFailedText says that the message waits behind its
// ordering key, which is wrong for a message that was only paused or scheduled.
const GivenUp = "given up before any attempt failed"

// DisplayError returns the text to display for the stored error of a message.
func DisplayError(stored string) string {
	if stored == NeverFailedText {
		return GivenUp
	}
	return stored
}
