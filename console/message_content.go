package console

import (
	"encoding/json"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file decodes a stored message's metadata, for display and for Config.Payload.

// decodeMetadata decodes a row's metadata. Rows written by other programs may hold invalid JSON, which is
// returned as a single entry.
func decodeMetadata(text string) map[string]string {
	var m map[string]string
	if json.Unmarshal([]byte(text), &m) != nil {
		return map[string]string{"invalid metadata": text}
	}
	return m
}

// metadataWithoutInternalEntry returns an inbox message's metadata as JSON, without the internal entry in which
// the library records how the message arrived.
//
// It returns metadata that is not valid JSON unchanged, so that the user can still see it.
func metadataWithoutInternalEntry(d messageDetail) string {
	msg := message.NewMessage(d.MessageID, nil)
	if json.Unmarshal([]byte(d.Metadata), &msg.Metadata) != nil {
		return d.Metadata
	}

	// rowformat.Decode needs the name of the message's queue. The saved original of an edited message has a suffix on
	// that name, which DecodeOriginal removes.
	queue, _, _, _ := d.DecodeOriginal()
	rowformat.Decode(queue, msg) // removes the internal entry

	// TextMetadata replaces invalid text and truncates long entries. Encoding a map of strings cannot fail.
	text, _ := json.Marshal(rowformat.TextMetadata(msg.Metadata))
	return string(text)
}

// message builds the Watermill message that is passed to Config.Payload, the application's function that formats or
// redacts a payload for display.
func (d messageDetail) message() *message.Message {
	msg := message.NewMessage(d.MessageID, d.Payload)
	msg.Metadata = decodeMetadata(d.Metadata)
	return msg
}
