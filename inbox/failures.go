package inbox

import "time"

// FailureGroup summarizes messages that failed with similar errors in one consumer or, in the
// outbox, for one topic.
type FailureGroup struct {
	// Consumer is the consumer that failed to handle the messages. For outbox messages, Consumer is
	// empty and Topic is the topic to which they could not be published.
	Consumer, Topic string
	// Error is the pattern that the errors share: their first line, with # in place of each number
	// and ID, and ##@## in place of each e-mail address. Status codes, as in "HTTP 503", are kept.
	// If the first line ends with a colon, the line or list below it is included. A long
	// pattern is shortened in the middle.
	//
	// A status code is a number from 100 to 599 that the surrounding words identify, as in
	// "status=503", "code 402", "got 429" or "503 Service Unavailable". Any other value in that
	// position becomes ##, as in "exit status ##". Possible quantities, as in "got 429 rows" or
	// "expected 200, got 503", do not split a group.
	Error string
	// Dead is the number of dead messages in the group, and Failing is the number of retrying
	// messages.
	Dead, Failing int
	// Uncounted is how many of the Failing outbox messages have no rejection, because the broker or
	// their destination is unavailable, or because their error is unclassified. Lists show them as
	// pending or scheduled, and filters by error do not select them.
	Uncounted int
	// First and Last are the times of the earliest and the latest failure in the group.
	First, Last time.Time
	// MessageID, Seq and LastError describe the message that failed most recently. Seq is its row
	// number. Seq is 0 for a retrying inbox message.
	MessageID string
	Seq       int64
	LastError string
}

// Failures holds groups of failed messages, largest group first.
type Failures struct {
	Groups []FailureGroup
	// MoreDead and MoreFailing report that the store reached its limit while reading dead or
	// retrying messages, respectively. The groups may then cover only some of those messages.
	MoreDead, MoreFailing bool
}

// More reports whether the groups may be incomplete because the store reached a read limit.
func (f Failures) More() bool { return f.MoreDead || f.MoreFailing }
