package rowformat

import (
	"encoding/json"
	"maps"

	"github.com/ThreeDotsLabs/watermill/message"
)

// This file converts between a message and the metadata column of its row in inbox_stored.

// headerKey is the key of the metadata entry that holds the [header].
const headerKey = "watermill-inbox-delivered"

// header is stored as JSON in a row's metadata, under headerKey. It holds what the other columns
// cannot: the message's original UUID, binary metadata, whether the payload was nil, and how the
// message entered the inbox.
type header struct {
	UUID      []byte      `json:"uuid"`
	Metadata  [][2][]byte `json:"metadata,omitempty"` // set only if some entry is not valid text
	NoPayload bool        `json:"no_payload,omitempty"`
	// Row holds the consumer and message ID of the row for which the header was written. Decode
	// ignores a header whose Row names another row, as when a handler copied it into another
	// message. Row is empty in row format 1.
	Row string `json:"row,omitempty"`
	Origin
	// Accepted is set if the message was stored by Accept rather than delivered by a broker. Decode
	// reads it only from old headers that lack the Row field (row format 1). Accepted must stay
	// the last field, because SQL statements match the end of the JSON text.
	Accepted bool `json:"accepted,omitempty"`
}

// rowName returns the value of [header.Row]. It omits the suffix of a retry queue, so it is the same in both queues of
// a consumer.
func rowName(queue, id string) string { return Consumer(queue) + " " + id }

// Encode returns the JSON for the metadata column of the row that stores msg. queue and id are the
// row's consumer and message ID columns. If necessary, Encode adds an entry from which [Decode]
// restores origin, the message's UUID and any binary metadata.
func Encode(queue, id string, msg *message.Message, origin Origin) string {
	encoded, _ := json.Marshal(EncodeMap(queue, id, msg, origin)) // cannot fail for strings
	return string(encoded)
}

// EncodeMap is like [Encode], but returns the metadata as a map instead of JSON.
func EncodeMap(queue, id string, msg *message.Message, origin Origin) map[string]string {
	text := TextMetadata(msg.Metadata)
	h := header{
		UUID:      []byte(msg.UUID),
		NoPayload: msg.Payload == nil,
		Row:       rowName(queue, id),
		Origin:    origin,
		Accepted:  !origin.Broker,
	}

	// The column holds only text, so TextMetadata may have replaced or truncated an entry. The message may also have
	// its own entry under headerKey, which the header overwrites below. If either happens, the header gets an exact
	// copy of all the metadata, from which Decode restores it.
	_, usesHeaderKey := text[headerKey]
	if usesHeaderKey || !maps.Equal(text, msg.Metadata) {
		for key, value := range msg.Metadata {
			h.Metadata = append(h.Metadata, [2][]byte{[]byte(key), []byte(value)})
		}
	}

	// The header is omitted if Decode does not need it. Outside a retry queue, Decode takes a row without a header for
	// a message that Accept has stored, with the ID and metadata that the row shows.
	plainlyAccepted := !origin.Broker && origin.Intake == nil && !IsRetryQueue(queue)
	storedUnchanged := msg.UUID == id && h.Metadata == nil
	if !plainlyAccepted || !storedUnchanged {
		encoded, _ := json.Marshal(h) // cannot fail for these types
		text[headerKey] = string(encoded)
	}

	return text
}

// Decode restores a message that was read from a row to the form that was passed to [Encode], and
// returns how the message entered the inbox. On entry, msg holds the row's message ID, payload and
// metadata, and queue is the row's consumer column. Decode modifies msg in place.
func Decode(queue string, msg *message.Message) Origin {
	encoded, found := msg.Metadata[headerKey]
	if !found { // without a usable header, only the queue shows the origin: a retry queue holds a broker's messages
		return Origin{Broker: IsRetryQueue(queue)}
	}

	// h escapes to the heap, so it is declared only once a header is found.
	var h header
	if err := json.Unmarshal([]byte(encoded), &h); err != nil {
		return Origin{Broker: IsRetryQueue(queue)}
	}

	switch {
	// Headers of row format 1, the oldest (see the package comment), have no Row to check. They record their origin
	// only in Accepted.
	case h.Row == "" && IsRetryQueue(queue):
		h.Broker = !h.Accepted
	// The header was written for another row, and was copied here with that message's metadata. It stays in msg
	// as an ordinary entry.
	case h.Row != rowName(queue, msg.UUID):
		return Origin{Broker: IsRetryQueue(queue)}
	}

	msg.UUID = string(h.UUID)
	delete(msg.Metadata, headerKey)

	// The header has the exact metadata only if the text form could not represent it.
	if h.Metadata != nil {
		exact := make(map[string]string, len(h.Metadata))
		for _, entry := range h.Metadata {
			exact[string(entry[0])] = string(entry[1])
		}

		text := TextMetadata(exact)
		delete(text, headerKey)

		// The row holds the metadata twice: as text, now in msg.Metadata, and as exact bytes in the header. Earlier
		// releases apply an operator's edit only to the text. If the text is not what the exact bytes would produce,
		// it was edited, so the edited entries win and the others get their exact bytes. A header of row format 1,
		// which has no Row, is used as it is.
		if h.Row != "" && !maps.Equal(text, msg.Metadata) {
			exact = WithBytes(msg.Metadata, exact)
		}

		msg.Metadata = exact
	}

	if len(msg.Payload) == 0 { // drivers do not distinguish nil from empty
		msg.Payload = []byte{}
		if h.NoPayload {
			msg.Payload = nil
		}
	}

	return h.Origin
}

// ReservedEntry returns headerKey if msg has a metadata entry that [Decode] would take for the header of its row in
// queue. Otherwise it returns "".
//
// Accept rejects such a message, because Decode would let that entry replace the message's UUID, metadata and origin.
// After that check, such an entry can only be the inbox's own header. Package outboxstore therefore uses ReservedEntry
// to recognize a message that the inbox has already validated.
func ReservedEntry(queue string, msg *message.Message) string {
	encoded, found := msg.Metadata[headerKey]
	if !found {
		return ""
	}

	var h header
	if err := json.Unmarshal([]byte(encoded), &h); err != nil {
		return ""
	}
	if h.Row != rowName(queue, msg.UUID) {
		return ""
	}

	return headerKey
}

// Parse builds a message from the columns of a row and applies [Decode]. It ignores malformed
// metadata, which only another program can write.
func Parse(queue, id string, payload []byte, metadata string) (*message.Message, Origin) {
	msg := message.NewMessage(id, payload)
	_ = json.Unmarshal([]byte(metadata), &msg.Metadata)
	return msg, Decode(queue, msg)
}
