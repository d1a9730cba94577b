package delivery

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"
)

// Snapshot is a read-only copy of a message. It is needed because decorators, middlewares and
// handlers can change a message in place.
type Snapshot struct {
	UUID     string
	Payload  message.Payload
	Metadata message.Metadata

	source  *message.Message // the captured message, if the snapshot comes from Capture
	options *Options         // the publishing options from SetOptions, or nil
}

// Capture takes a snapshot of msg. To save copies, it reuses the payload and metadata of
// [Delivery.Original], or [BrokerInfo.Payload], if they are unchanged.
func Capture(msg *message.Message) Snapshot {
	// Start from an earlier read-only copy. The checks below replace its payload and metadata if they differ.
	var s Snapshot
	if d := FromContext(msg.Context()); d != nil {
		s = d.Original
	} else {
		s.Payload = BrokerInfoIn(msg.Context()).Payload
	}

	s.UUID = msg.UUID
	s.source = msg
	s.options = attachmentOf(msg).loadOptions()

	if !s.hasPayload(msg) {
		s.Payload = slices.Clone(msg.Payload)
	}
	if s.Metadata == nil || !maps.Equal(s.Metadata, msg.Metadata) {
		s.Metadata = maps.Clone(msg.Metadata)
	}

	return s
}

// Restore resets the UUID, payload and metadata of msg to those of the snapshot. If msg is the
// captured message, Restore also resets its options.
func (s Snapshot) Restore(msg *message.Message) {
	// Publishing options belong to one message, and its copies do not get them; see [SetOptions].
	if a := attachmentOf(msg); a != nil && s.source == msg {
		a.options.Store(s.options)
	}

	// Only changed fields are written, so an unchanged message costs no copy.
	if msg.UUID != s.UUID {
		msg.UUID = s.UUID
	}
	if !s.hasPayload(msg) {
		msg.Payload = slices.Clone(s.Payload)
	}
	if !maps.Equal(msg.Metadata, s.Metadata) {
		msg.Metadata = maps.Clone(s.Metadata)
	}
}

// Message returns a copy of the snapshot that application code may change.
func (s Snapshot) Message(ctx context.Context) *message.Message {
	msg := message.NewMessageWithContext(ctx, s.UUID, nil) // Restore fills in the payload
	s.Restore(msg)
	return msg
}

// hasPayload reports whether msg has the snapshot's payload. An empty payload differs from nil.
func (s Snapshot) hasPayload(msg *message.Message) bool {
	return (s.Payload == nil) == (msg.Payload == nil) && bytes.Equal(s.Payload, msg.Payload)
}
