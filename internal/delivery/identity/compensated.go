package identity

import (
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
)

// A message is compensated if its dead hook has committed and its dead letter still exists. A later message with its ID
// or idempotency key is skipped, because it would do the work for which the hook has already compensated. A replay or a
// discard removes the dead letter, and so lets the message run again.

// Compensated is the dead letter of a compensated message.
type Compensated struct {
	Seq     int64     // the number of its row
	Key     inbox.Key // has the ID of the message, which can differ from that of its row
	Payload []byte
	Edited  bool // an operator has changed the message, and so possibly its idempotency key
}

// ErrCompensated is returned by the store instead of replacing the dead letter of a compensated message with a later
// delivery. It wraps [inbox.ErrInFlight], so a caller that does not know it leaves the message in its broker.
var ErrCompensated = fmt.Errorf("%w, or the dead hook has committed for the message", inbox.ErrInFlight)

// ErrReusedCompensatedID is the error of a "reused-" row whose ID belongs to a compensated message.
var ErrReusedCompensatedID = errors.New("another payload with this ID is dead, and its dead hook has committed")

// LogIfCompensated logs [LogCompensatedSkipped] if first, the original of the duplicate key, is a compensated
// message. It reports whether it did.
func LogIfCompensated(logger watermill.LoggerAdapter, key inbox.Key, first delivery.First) bool {
	if first.DeadSeq == 0 {
		return false
	}

	LogCompensatedSkipped.Log(logger, watermill.LogFields{
		"consumer":           key.Consumer,
		"message_uuid":       key.MessageID,
		"first_message_uuid": first.MessageID,
		"seq":                first.DeadSeq,
	})
	return true
}

// AsFirst returns c as the original of a duplicate.
func (c *Compensated) AsFirst() delivery.First {
	return delivery.First{MessageID: c.Key.MessageID, DeadSeq: c.Seq}
}

// ConflictsWith reports whether key belongs to a different message with the ID of c. Unlike another dead message, a
// compensated one keeps its ID.
func (c *Compensated) ConflictsWith(key inbox.Key) bool {
	return knownid.Judge(knownid.Earlier{Key: c.Key}, key) == knownid.Conflict
}
