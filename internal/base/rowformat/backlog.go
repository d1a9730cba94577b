package rowformat

import (
	"strconv"
	"strings"
)

// BacklogKeyPrefix starts every result of [BacklogKey]. The statement inbox_blocked repeats it.
const BacklogKeyPrefix = "(paused backlog of "

// BacklogKey returns the ordering key under which a pause stores the messages of a subscriber that
// delivers one message at a time, but lets later messages overtake a failed one. A message loses
// this key when it fails or is rescheduled.
func BacklogKey(topic string) string {
	const limit = 200 // every database can store the result
	quoted := strconv.QuoteToASCII(topic)
	return BacklogKeyPrefix + quoted[:min(len(quoted), limit)] + ")"
}

// CanBlock reports whether a message with this stored ordering key can be described as blocked. A
// paused backlog only determines the order of delivery: a message that fails leaves it.
func CanBlock(orderingKey string) bool {
	return orderingKey != "" && !strings.HasPrefix(orderingKey, BacklogKeyPrefix)
}
