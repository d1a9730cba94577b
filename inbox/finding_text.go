package inbox

import (
	"fmt"
	"regexp"
	"time"
)

// String describes the finding in one sentence, with times in UTC. The sentence starts with
// [Finding.StateName]. Row numbers are written as #17.
func (f Finding) String() string {
	text := f.describeState()
	if f.Erased {
		text += "; its data was erased"
	}

	if f.Compensated {
		text += "; it was compensated, so a replay may repeat what its dead hook has undone"
	}
	if f.Succeeded {
		text += "; its handler has succeeded, so a replay repeats its remote calls"
	}

	if f.Consumer != "" && reusedIDPattern.MatchString(f.MessageID) {
		text += "; this is " + f.MessageID + ", a separate payload that arrived with the ID of another message"
		if f.State == StateDead {
			text += ", so a replay may repeat that message's effect"
		}
	}

	return text
}

// reusedIDPattern matches the ID of a "reused-" row. If a second payload arrives with the ID of another message, the
// inbox can store it as a dead message under such a generated ID. The pattern repeats that of package rowformat,
// because this package imports only the standard library.
var reusedIDPattern = regexp.MustCompile(`^reused-[0-9A-V]{26}$`)

// describeState returns the part of the sentence that depends on the state. An empty Consumer means that
// the message is in the outbox.
func (f Finding) describeState() string {
	switch f.State {
	case StateCanceled:
		if f.Consumer == "" {
			return fmt.Sprintf("canceled in the outbox for topic %s (#%d) at %s", f.Topic, f.Seq, formatTime(f.At))
		}
		if f.Seq == 0 { // the message's row has been purged, so it has no number
			return fmt.Sprintf("canceled for consumer %s at %s; %s", f.Consumer, formatTime(f.At), f.describeRedelivery())
		}

		return fmt.Sprintf("canceled for consumer %s (#%d) at %s; %s", f.Consumer, f.Seq, formatTime(f.At), f.describeRedelivery())

	case StateHandled:
		return fmt.Sprintf("processed by consumer %s at %s; %s", f.Consumer, formatTime(f.At), f.describeRedelivery())

	case StateRunning:
		text := fmt.Sprintf("running in consumer %s, leased until %s", f.Consumer, formatTime(f.Until))
		if f.Until.Before(f.Now) {
			text = fmt.Sprintf("running in consumer %s, but its lease expired at %s; another delivery can start only if no handler's transaction is still open for it",
				f.Consumer, formatTime(f.Until))
		}
		if f.Attempts > 0 {
			text += fmt.Sprintf("; failed %s: %s", formatAttempts(f.Attempts), f.describeLastError())
		}

		return text

	case StateAccepted, StateWaiting:
		if f.Attempts == 0 {
			return f.describeWaiting("for consumer " + f.Consumer)
		}
		return fmt.Sprintf("retrying in consumer %s (#%d), next attempt %s; failed %s: %s",
			f.Consumer, f.Seq, f.describeDueTime(), formatAttempts(f.Attempts), f.describeLastError())

	case StateFailing:
		return fmt.Sprintf("retrying in consumer %s through broker redelivery, last attempt at %s; failed %s: %s",
			f.Consumer, formatTime(f.At), formatAttempts(f.Attempts), f.describeLastError())

	case StateDead:
		if f.Consumer == "" {
			return fmt.Sprintf("dead in the outbox for topic %s (#%d) since %s; rejected %s: %s",
				f.Topic, f.Seq, formatTime(f.At), formatAttempts(f.Attempts), f.describeLastError())
		}
		return fmt.Sprintf("dead in consumer %s (#%d) since %s; failed %s: %s",
			f.Consumer, f.Seq, formatTime(f.At), formatAttempts(f.Attempts), f.describeLastError())

	case StateStaged:
		if f.Attempts > 0 {
			return fmt.Sprintf("retrying in the outbox for topic %s (#%d), next attempt %s; rejected %s: %s",
				f.Topic, f.Seq, f.describeDueTime(), formatAttempts(f.Attempts), f.describeLastError())
		}
		return f.describeWaiting("in the outbox for topic " + f.Topic)

	case StatePublishing:
		if f.Until.Before(f.Now) {
			return fmt.Sprintf("running in the outbox for topic %s (#%d), but the forwarder's lease expired at %s; a forwarder will claim it again",
				f.Topic, f.Seq, formatTime(f.Until))
		}
		return fmt.Sprintf("running in the outbox for topic %s (#%d), leased by a forwarder until %s",
			f.Topic, f.Seq, formatTime(f.Until))

	case StatePublished:
		return fmt.Sprintf("published to topic %s at %s", f.Topic, formatTime(f.At))

	case StateEdited:
		where := "consumer " + f.Consumer
		if f.Consumer == "" {
			where = "topic " + f.Topic
		}
		return fmt.Sprintf("edited for %s by %s at %s; the original is #%d", where, f.By, formatTime(f.At), f.Seq)
	}

	const maxStateLength = 64
	return fmt.Sprintf("in the unknown state %q", Clean(string(f.State), maxStateLength))
}

// describeRedelivery says what happens to a redelivery of a processed or canceled inbox message.
func (f Finding) describeRedelivery() string {
	if f.InboxRowDeleted {
		return "a redelivery would be handled again, because the inbox row was deleted"
	}
	return "a redelivery is skipped"
}

// describeWaiting describes an unclaimed message that has no failed attempts. where names its consumer or topic.
func (f Finding) describeWaiting(where string) string {
	text := fmt.Sprintf("%s %s (#%d), %s", f.StateName(), where, f.Seq, f.describeDueTime())

	// Paused takes precedence over Blocked, as in StateName, so the sentence of a paused message does not mention the
	// ordering key.
	if f.Blocked && !f.Paused {
		text += "; it waits for an earlier message with the same ordering key"
	}
	return text
}

// describeDueTime describes the due time, which can be in the past or in the future.
func (f Finding) describeDueTime() string {
	if f.At.After(f.Now) {
		return "due at " + formatTime(f.At)
	}
	return "due since " + formatTime(f.At)
}

// describeLastError returns the last error, truncated to fit in a sentence.
func (f Finding) describeLastError() string {
	const maxErrorLength = 300
	switch f.LastError {
	case "":
		return "no error was recorded"

	// An operator can give up a message that has never failed, such as a blocked or paused one. GiveUp then stores
	// this placeholder as its error, even if no ordering key was involved, so the sentence does not quote it. The text
	// repeats msgstate.NeverFailedText, which this package cannot import.
	case "waits behind a failed message of its ordering key":
		return "given up before any attempt failed"
	}
	return Clean(f.LastError, maxErrorLength)
}

func formatTime(at time.Time) string { return at.UTC().Format(time.RFC3339) }

// formatAttempts returns "once" or "n times", to follow a verb such as "failed".
func formatAttempts(n int) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprintf("%d times", n)
}
