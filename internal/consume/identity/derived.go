package identity

import (
	"fmt"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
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

// UUIDUse describes how a MessageID function uses a derived UUID.
type UUIDUse int

const (
	// UUIDIgnored means that the ID does not depend on the UUID.
	UUIDIgnored UUIDUse = iota
	// UUIDNeeded means that the function gives no usable ID without the UUID.
	UUIDNeeded
	// UUIDReplaced means that the function puts another value in the place of an empty UUID.
	UUIDReplaced
	// UUIDAmbiguous means that the UUID changes the ID in any other way. No rule can then choose: for a
	// function that appends the UUID to a header, the UUID hides duplicates if the header names an event,
	// and an empty UUID loses messages if the header names a tenant.
	UUIDAmbiguous
)

// Fallback reports how messageID uses the derived UUID of msg. For [UUIDReplaced], it also returns the ID
// that the function gives msg without that UUID.
func Fallback(messageID func(*message.Message) string, msg *message.Message) (id string, use UUIDUse) {
	probe := message.NewMessageWithContext(msg.Context(), "", msg.Payload)
	probe.Metadata = msg.Metadata

	idFor := func(uuid string) string {
		defer func() { _ = recover() }() // the inbox stage reports a panic
		probe.UUID = uuid
		return messageID(probe)
	}

	without := idFor("")
	if without == "" {
		return "", UUIDNeeded
	}

	with := idFor(msg.UUID)
	if with == without {
		return "", UUIDIgnored
	}
	if idFor("") != without { // a random ID has never deduplicated a record
		return "", UUIDNeeded
	}

	blank := introspect.Record{Offset: -1}
	if r := introspect.RecordIn(msg.Context()); r != nil {
		blank.Partition = r.Partition
	}

	probe = message.NewMessageWithContext(introspect.WithRecord(delivery.OnlyRouterValues(msg.Context()), blank), "", nil)
	if idFor("") == without { // the ID says nothing about this record, so the partition's other records would get it too
		return "", UUIDNeeded
	}

	before, after, found := strings.Cut(with, msg.UUID)
	if found && len(without) > len(before)+len(after) && strings.HasPrefix(without, before) && strings.HasSuffix(without, after) {
		return without, UUIDReplaced
	}

	return "", UUIDAmbiguous
}

// messageID calls MessageID, and prefers its [Fallback] to a derived UUID. The subscriber cannot do that
// without package router, or if the fallback needs a value from a decorator.
func (f Functions) messageID(msg *message.Message) string {
	if HasDerivedUUID(msg) {
		// A message without an ID is stored under a generated ID, so its replay uses the corrected function.
		if id, use := Fallback(f.MessageID, msg); use == UUIDReplaced || (use == UUIDAmbiguous && LogIDAmbiguous.Rejected(f.Logger)) {
			return id
		}
	}
	return f.MessageID(msg)
}

// AmbiguousID reports whether msg has a derived UUID whose use is [UUIDAmbiguous].
func (f Functions) AmbiguousID(msg *message.Message) bool {
	if !HasDerivedUUID(msg) {
		return false
	}
	_, use := Fallback(f.MessageID, msg)
	return use == UUIDAmbiguous
}
