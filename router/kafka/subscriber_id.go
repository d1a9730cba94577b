package kafka

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/watermill-inbox/watermill-inbox/internal/modapi"
)

// A record from a producer that does not use Watermill has no message ID, but the inbox needs one. This
// file derives an ID from the record. Under watermill-kafka, such a message had an empty UUID.

// setID sets the UUID of a message that has none to the ID that is derived from its record.
//
// The exception is an application whose MessageID function substitutes another value, such as a header, for an
// empty UUID. Under watermill-kafka, the inbox has stored the message under that value. A derived UUID would change
// the ID and hide duplicates, so setID leaves the UUID empty.
func (q *subscription) setID(msg *message.Message, r *kgo.Record) {
	// needed: MessageID gives no usable ID without the UUID.
	// replaced: MessageID puts another value in the place of an empty UUID.
	needed := true
	replaced := false
	msg.UUID = recordID(r)

	if q.rules.MessageID != nil {
		msg.SetContext(modapi.WithRecord(q.ctx, describeRecord(r)))
		needed, replaced = modapi.UUIDUse(q.rules.MessageID, msg)
	}

	if replaced {
		msg.UUID = ""
		return
	}

	q.logDerivedOnce.Do(func() { logIDDerived.Log(q.logger, q.logFields()) })

	// After a switch from another client, a middleware that fills in empty UUIDs stops working, because
	// the UUID is no longer empty. Leaving it empty is no solution: with a middleware that only adds a
	// prefix, all such messages would get the same ID and be lost as duplicates. Telling the two apart
	// requires running the middlewares twice, which is unsafe if they have side effects. The subscriber only logs
	// an error, once.
	//
	// Strict does not reject the record, because a reset of the offsets looks like a switch.
	if needed && q.switchedClients.Load() {
		alreadyReported := q.switchReported.Swap(true)
		if !alreadyReported {
			logIDsChanged.Log(modapi.LoggerOrDefault(q.logger), errSwitched, q.logFields())
		}
	}
}

var errSwitched = errors.New("the group has used another client before, or its offsets were reset")

// recordID returns the ID of a record that has none. The digest distinguishes records that have the
// same offset because their topic was recreated or truncated. Inbox rows contain it, so it must not change.
func recordID(r *kgo.Record) string {
	digest := sha256.New()
	digest.Write(fmt.Appendf(nil, "%s %d %x ", r.Topic, r.Timestamp.UnixMilli(), r.Key))
	digest.Write(r.Value)
	return modapi.DerivedUUID(r.Topic, r.Partition, r.Offset, [8]byte(digest.Sum(nil)))
}
