package rowformat

import (
	"strconv"
	"strings"
)

// While a consumer is paused, the router can store its broker messages in the retry queue. Those messages are its
// "paused backlog". They share a generated ordering key, so that they are delivered in their original order after
// the resume.

// BacklogKeyPrefix starts every result of [BacklogKey]. The statement list_inbox_blocked repeats it.
const BacklogKeyPrefix = "(paused backlog of "

// BacklogKey returns the ordering key of a topic's paused backlog. The key is used for a subscriber that delivers one
// message at a time, but lets later messages overtake a failed one. The backlog must behave the same way, so the inbox
// removes this key from a message that fails or is rescheduled.
func BacklogKey(topic string) string {
	// Every database must be able to store the key. Quoting makes any topic printable ASCII, which can be cut at
	// any byte, and the limit leaves room for the prefix in the ordering key's column.
	const limit = 200
	quoted := strconv.QuoteToASCII(topic)
	return BacklogKeyPrefix + quoted[:min(len(quoted), limit)] + ")"
}

// CanBlock reports whether operators should see a message with this stored ordering key as blocked while an earlier
// message has the same key. That excludes the key of a paused backlog: a message that fails loses that key, so it
// never holds up the others.
func CanBlock(orderingKey string) bool {
	return orderingKey != "" && !strings.HasPrefix(orderingKey, BacklogKeyPrefix)
}
