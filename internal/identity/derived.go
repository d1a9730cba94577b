package identity

import (
	"fmt"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// Package kafka derives a UUID for a record that has none, while watermill-kafka leaves it empty. This
// file keeps the message IDs that a MessageID function has returned under watermill-kafka.

// DerivedUUID returns the UUID of a record that has none. The topic is shortened to fit the inbox's
// limit. Inbox rows contain the result, so its format must not change.
func DerivedUUID(topic string, partition int32, offset int64, digest [8]byte) string {
	return fmt.Sprintf("%.180s/%d/%d/%x", topic, partition, offset, digest[:])
}

// HasDerivedUUID reports whether the UUID of msg is the [DerivedUUID] of its own record.
func HasDerivedUUID(msg *message.Message) bool {
	digest := len(msg.UUID) - 16
	if digest < 1 || msg.UUID[digest-1] != '/' {
		return false
	}
	ctx := msg.Context()
	r := introspect.RecordIn(ctx)
	if r == nil {
		return false
	}
	own := DerivedUUID(message.SubscribeTopicFromCtx(ctx), r.Partition, r.Offset, [8]byte{})
	return len(own) == len(msg.UUID) && own[:digest] == msg.UUID[:digest]
}

// Fallback returns the ID that messageID gives msg without its derived UUID, if the function puts
// another value in the place of that UUID. Otherwise it returns "".
//
// ambiguous is set if the UUID changes the ID in any other way. No rule can then choose: for a function
// that appends the UUID to a header, the UUID hides duplicates if the header names an event, and an empty
// UUID loses messages if the header names a tenant.
func Fallback(messageID func(*message.Message) string, msg *message.Message) (id string, ambiguous bool) {
	probe := message.NewMessageWithContext(msg.Context(), "", msg.Payload)
	probe.Metadata = msg.Metadata
	idFor := func(uuid string) string {
		defer func() { _ = recover() }() // the inbox stage reports a panic
		probe.UUID = uuid
		return messageID(probe)
	}
	without := idFor("")
	if without == "" {
		return "", false
	}
	with := idFor(msg.UUID)
	if with == without || idFor("") != without { // a random ID has never deduplicated a record
		return "", false
	}
	blank := introspect.WithRecord(delivery.OnlyRouterValues(msg.Context()), introspect.Record{Partition: -1, Offset: -1})
	probe = message.NewMessageWithContext(blank, "", nil)
	if idFor("") == without { // the ID says nothing about this record, so other records would get it too
		return "", false
	}
	before, after, found := strings.Cut(with, msg.UUID)
	if found && len(without) > len(before)+len(after) && strings.HasPrefix(without, before) && strings.HasSuffix(without, after) {
		return without, false
	}
	return "", true
}

// messageID calls MessageID, and prefers its [Fallback] to a derived UUID. The subscriber cannot do that
// without package router, or if the fallback needs a value from a decorator.
func (f Functions) messageID(msg *message.Message) string {
	if HasDerivedUUID(msg) {
		// A message without an ID is stored under a generated ID, so its replay uses the corrected function.
		if id, ambiguous := Fallback(f.MessageID, msg); id != "" || ambiguous && LogIDAmbiguous.Rejected(f.Logger) {
			return id
		}
	}
	return f.MessageID(msg)
}

// AmbiguousID reports whether msg has a derived UUID for which [Fallback] is ambiguous.
func (f Functions) AmbiguousID(msg *message.Message) (ambiguous bool) {
	if HasDerivedUUID(msg) {
		_, ambiguous = Fallback(f.MessageID, msg)
	}
	return ambiguous
}
