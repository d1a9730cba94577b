package identity

import (
	"fmt"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// A Kafka record whose producer does not use Watermill has no UUID. watermill-kafka leaves the UUID empty, while this
// library's package kafka derives one from the record's position. The application's MessageID function could therefore
// give one record different IDs under the two subscribers, and a duplicate would be handled twice after a switch.
//
// This file finds out how that function uses the UUID. The ID that the function returns for an empty UUID, as under
// watermill-kafka, is called the fallback. Where possible, a record keeps its fallback as its ID.

// DerivedUUID returns the UUID of a record that has none. The topic is shortened to fit the inbox's
// limit. Inbox rows contain the result, so its format must not change.
func DerivedUUID(topic string, partition int32, offset int64, digest [8]byte) string {
	return fmt.Sprintf("%.180s/%d/%d/%x", topic, partition, offset, digest[:])
}

// HasDerivedUUID reports whether the UUID of msg is the [DerivedUUID] of its own record.
func HasDerivedUUID(msg *message.Message) bool {
	const digestLength = 16 // 8 bytes in hexadecimal

	// This check of the form is cheap, and rules out most UUIDs.
	digestStart := len(msg.UUID) - digestLength
	if digestStart < 1 || msg.UUID[digestStart-1] != '/' {
		return false
	}

	ctx := msg.Context()
	r := introspect.RecordIn(ctx)
	if r == nil {
		return false
	}

	// Only the topic, partition and offset are compared, so any digest will do.
	own := DerivedUUID(message.SubscribeTopicFromCtx(ctx), r.Partition, r.Offset, [8]byte{})
	return len(own) == len(msg.UUID) && own[:digestStart] == msg.UUID[:digestStart]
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
	// UUIDAmbiguous means that the UUID changes the ID in any other way, so neither ID is known to be right. Take a
	// function that appends the UUID to a header. If the header names an event, the derived UUID gives two records of
	// that event different IDs, and both are handled. If the header names a tenant, an empty UUID gives all of the
	// tenant's records one ID, and all but the first are lost.
	UUIDAmbiguous
)

// ClassifyUUIDUse reports how messageID uses the derived UUID of msg. For [UUIDReplaced], it also returns the ID
// that the function gives msg without that UUID.
func ClassifyUUIDUse(messageID func(*message.Message) string, msg *message.Message) (id string, use UUIDUse) {
	// messageID is the application's code, so only calls with different inputs show how it uses the UUID.
	probe := message.NewMessageWithContext(msg.Context(), "", msg.Payload)
	probe.Metadata = msg.Metadata

	withoutUUID := idWithUUID(messageID, probe, "")
	if withoutUUID == "" {
		return "", UUIDNeeded
	}

	withUUID := idWithUUID(messageID, probe, msg.UUID)
	if withUUID == withoutUUID {
		return "", UUIDIgnored
	}

	// Repeat the first call. Another result means that the function makes up a random ID for an empty UUID. Such an ID
	// has never deduplicated a record, so there is nothing to preserve.
	if idWithUUID(messageID, probe, "") != withoutUUID {
		return "", UUIDNeeded
	}

	// An ID that a blank record gets too says nothing about this record. The partition's other records would share it.
	if idWithUUID(messageID, blankRecord(msg), "") == withoutUUID {
		return "", UUIDNeeded
	}

	// The function has replaced the UUID if the text around it is unchanged, and something else is in its place.
	before, after, found := strings.Cut(withUUID, msg.UUID)
	replaced := found &&
		len(withoutUUID) > len(before)+len(after) &&
		strings.HasPrefix(withoutUUID, before) &&
		strings.HasSuffix(withoutUUID, after)
	if replaced {
		return withoutUUID, UUIDReplaced
	}

	return "", UUIDAmbiguous
}

// idWithUUID sets the UUID of probe, and returns the ID that messageID gives it, or "" after a panic.
func idWithUUID(messageID func(*message.Message) string, probe *message.Message, uuid string) string {
	defer func() { _ = recover() }() // if the real call panics too, the inbox stage reports that

	probe.UUID = uuid
	return messageID(probe)
}

// blankRecord returns an empty message that shares only the router's values and the partition with msg.
func blankRecord(msg *message.Message) *message.Message {
	// No real record has this offset, so an ID that depends on the offset differs for the blank record.
	blank := introspect.Record{Offset: -1}
	if r := introspect.RecordIn(msg.Context()); r != nil {
		blank.Partition = r.Partition
	}

	ctx := introspect.WithRecord(delivery.OnlyRouterValues(msg.Context()), blank)
	return message.NewMessageWithContext(ctx, "", nil)
}

// messageID returns the ID of msg, which is normally the result of f.MessageID. If msg has a derived UUID and the
// function replaces an empty UUID with another value, messageID returns that fallback instead.
//
// Package kafka tries to make the same choice when it delivers the record. It cannot without package router, or if the
// fallback needs a value from a decorator, so the choice is repeated here.
func (f KeyFunctions) messageID(msg *message.Message) string {
	if !HasDerivedUUID(msg) {
		return f.MessageID(msg)
	}

	id, use := ClassifyUUIDUse(f.MessageID, msg)
	if use == UUIDReplaced {
		return id
	}

	// Rejected only asks whether Config.Strict forbids an ambiguous ID, and logs nothing. If so, the record gets no ID,
	// and is stored as dead under a generated one. Its replay then computes the ID again, with the function that the
	// application has corrected in the meantime.
	if use == UUIDAmbiguous && LogIDAmbiguous.Rejected(f.Logger) {
		return ""
	}

	return f.MessageID(msg)
}

// AmbiguousID reports whether msg has a derived UUID whose use is [UUIDAmbiguous].
func (f KeyFunctions) AmbiguousID(msg *message.Message) bool {
	if !HasDerivedUUID(msg) {
		return false
	}

	_, use := ClassifyUUIDUse(f.MessageID, msg)
	return use == UUIDAmbiguous
}
