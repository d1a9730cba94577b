// Package rowformat reads and writes the state that stored rows encode in text columns: the retry
// queue suffix of the consumer name, the original versions of edited messages, the rename marker,
// and the delivery header in the metadata. It also derives consumer names and the message IDs of
// CloudEvents.
//
// These formats must not change, because earlier releases share the same tables. Each dialect's
// parts.sql file contains their SQL equivalents. Do not encode further state in consumer names or
// in last_error.
package rowformat

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// RetrySuffix is appended to the consumer column of rows in a retry queue. A retry queue holds
// messages from a broker that are retrying, blocked by an earlier message, or being replayed.
const RetrySuffix = " (waits for its next try)"

// RetryQueue returns the name of a consumer's retry queue.
func RetryQueue(consumer string) string { return consumer + RetrySuffix }

// IsRetryQueue reports whether queue, the consumer column of a row, names a retry queue.
func IsRetryQueue(queue string) bool { return strings.HasSuffix(queue, RetrySuffix) }

// Consumer returns the consumer that owns queue.
func Consumer(queue string) string { return strings.TrimSuffix(queue, RetrySuffix) }

// RenameMarker is the message ID of the inbox row that records when a consumer started to use its
// current name.
const RenameMarker = "(since then the consumer has this name)"

// OriginalMark starts the suffix of the consumer or topic under which the original version of an
// edited message is stored. See [OriginalSuffix].
const OriginalMark = " (as it was"

// OriginalSuffix returns the consumer or topic suffix for the version of a message that was saved
// before its nth edit, counting from 1.
func OriginalSuffix(n int) string { return fmt.Sprintf("%s %d)", OriginalMark, n) }

// EditorLine returns the line that names the editor. It is prepended to the last error of an edited
// message's original version.
func EditorLine(editor string) string { return editor + "\n" }

// OriginalOwner removes an [OriginalSuffix] from name and reports whether there was one.
func OriginalOwner(name string) (owner string, ok bool) {
	at := strings.LastIndex(name, OriginalMark+" ")
	if at < 0 {
		return name, false
	}
	number, closed := strings.CutSuffix(name[at+len(OriginalMark+" "):], ")")
	if !closed || number == "" || strings.Trim(number, "0123456789") != "" {
		return name, false
	}
	return name[:at], true
}

// ParseOriginal reports whether a finished row is the original version of an edited message. name
// is the row's consumer or topic, and text is its last error. For an original, it returns the name
// without its suffix, the editor, and the error without the editor line.
//
// The suffix alone is not sufficient, because users can choose a name that ends the same way.
func ParseOriginal(name, text string) (owner, editor, lastError string, ok bool) {
	owner, suffixed := OriginalOwner(name)
	editor, lastError, hasEditor := strings.Cut(text, "\n")
	if !suffixed || !hasEditor {
		return name, "", text, false
	}
	return owner, editor, lastError, true
}

// UnnamedEditor is stored as the editor of a message if the console does not know its user's name.
const UnnamedEditor = "somebody at the operator's page"

// Origin describes how a message entered the inbox. The zero value describes an accepted message.
type Origin struct {
	// Broker is set if the message was delivered by a broker rather than stored by Accept.
	Broker bool `json:"broker,omitempty"`
	// Undecorated is set if the message was captured before the router's subscriber decorators.
	Undecorated bool `json:"undecorated,omitempty"`
	// KeyConfirmed is set if the row's idempotency key was computed after the application's
	// middlewares ran. An unconfirmed key is an estimate and must not be used to drop a message.
	KeyConfirmed bool `json:"key_confirmed,omitempty"`
	// Edited is set if an operator has edited the message.
	Edited bool `json:"operator_edited,omitempty"`
	// RecomputeKey is set if the idempotency key can be recomputed from the stored message alone.
	RecomputeKey bool `json:"recompute_key,omitempty"`
	// GeneratedID is set if the row's message ID is not the ID that deduplicates the message.
	GeneratedID bool `json:"generated_id,omitempty"`
	// InnerID is the message ID that the inbox middleware used, if it differs from the row's ID.
	// The row's idempotency key belongs to that ID.
	InnerID string `json:"inner_id,omitempty"`
	// TransportID, TransportTenant and TransportKey mark the parts of the key that depend on the
	// transport's context.
	TransportID     bool `json:"transport_id,omitempty"`
	TransportTenant bool `json:"transport_tenant,omitempty"`
	TransportKey    bool `json:"transport_key,omitempty"`
	// Decorated is set if a router or a middleware chain captured the message after the subscriber
	// decorators ran.
	Decorated bool `json:"decorated,omitempty"`
	// AddedMetadata holds the metadata entries that subscriber decorators added. It is encoded as a
	// URL query, which preserves binary values.
	AddedMetadata string `json:"added_metadata,omitempty"`
}

// AddedMetadata encodes the entries of decorated that original lacks.
func AddedMetadata(original, decorated message.Metadata) string {
	added := url.Values{}
	for key, value := range decorated {
		if _, found := original[key]; !found {
			added.Set(key, value)
		}
	}
	return added.Encode()
}

// RestoreAdded copies the entries of o.AddedMetadata to msg if the decorators left them empty on a
// retry. It skips keys that are present in stored, so that an edit can clear an entry.
func (o Origin) RestoreAdded(msg *message.Message, stored message.Metadata) {
	added, _ := url.ParseQuery(o.AddedMetadata) // malformed entries are left out
	for key := range added {
		if _, found := stored[key]; found {
			continue
		}
		if msg.Metadata == nil {
			msg.Metadata = message.Metadata{}
		}
		msg.Metadata[key] = cmp.Or(msg.Metadata[key], added.Get(key))
	}
}

const headerKey = "watermill-inbox-delivered"

// header holds the parts of a message that the columns cannot represent.
type header struct {
	UUID      []byte      `json:"uuid"`
	Metadata  [][2][]byte `json:"metadata,omitempty"` // set only if some entry is not valid text
	NoPayload bool        `json:"no_payload,omitempty"`
	// Row ties the header to its row, so that a copy in the metadata of another message is ignored.
	// The version at commit 20a0752 omits Row and writes headers only in retry queues.
	Row string `json:"row,omitempty"`
	Origin
	// Accepted is set for an accepted message. Decode reads it only from headers without Row, to
	// recognize accepted messages that the version at commit 20a0752 moved to a retry queue. The
	// SQL statements require it to be the last field.
	Accepted bool `json:"accepted,omitempty"`
}

func rowName(queue, id string) string { return Consumer(queue) + " " + id }

// Encode returns the metadata column for msg, stored in queue under id.
func Encode(queue, id string, msg *message.Message, origin Origin) string {
	encoded, _ := json.Marshal(EncodeMap(queue, id, msg, origin)) // cannot fail for strings
	return string(encoded)
}

// EncodeMap is like [Encode], but returns the metadata as a map instead of JSON.
func EncodeMap(queue, id string, msg *message.Message, origin Origin) map[string]string {
	text := TextMetadata(msg.Metadata)
	h := header{UUID: []byte(msg.UUID), NoPayload: msg.Payload == nil, Row: rowName(queue, id), Origin: origin, Accepted: !origin.Broker}
	if _, reserved := text[headerKey]; reserved || !maps.Equal(text, msg.Metadata) {
		for key, value := range msg.Metadata {
			h.Metadata = append(h.Metadata, [2][]byte{[]byte(key), []byte(value)})
		}
	}
	if origin.Broker || IsRetryQueue(queue) || msg.UUID != id || h.Metadata != nil {
		encoded, _ := json.Marshal(h) // cannot fail for these types
		text[headerKey] = string(encoded)
	}
	return text
}

// Decode reverses [Encode] in place and returns the message's origin. On entry, msg holds the ID,
// payload and metadata of a row in queue.
func Decode(queue string, msg *message.Message) Origin {
	var h header
	encoded, found := msg.Metadata[headerKey]
	if !found || json.Unmarshal([]byte(encoded), &h) != nil {
		return Origin{Broker: IsRetryQueue(queue)}
	}
	switch {
	case h.Row == "" && IsRetryQueue(queue):
		h.Broker = !h.Accepted
	case h.Row != rowName(queue, msg.UUID):
		return Origin{Broker: IsRetryQueue(queue)}
	}
	msg.UUID = string(h.UUID)
	delete(msg.Metadata, headerKey)
	if h.Metadata != nil {
		exact := make(map[string]string, len(h.Metadata))
		for _, entry := range h.Metadata {
			exact[string(entry[0])] = string(entry[1])
		}
		text := TextMetadata(exact)
		delete(text, headerKey)
		// A difference means that an earlier release edited the metadata without updating the
		// header.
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

// ReservedEntry returns the key of the metadata entry that [Decode] would mistake for the delivery
// header if msg were stored in queue. It returns "" if there is none.
func ReservedEntry(queue string, msg *message.Message) string {
	if encoded, found := msg.Metadata[headerKey]; found {
		var h header
		if json.Unmarshal([]byte(encoded), &h) == nil && h.Row == rowName(queue, msg.UUID) {
			return headerKey
		}
	}
	return ""
}

// Parse builds a message from the columns of a row and applies [Decode]. It ignores malformed
// metadata, which only another program can write.
func Parse(queue, id string, payload []byte, metadata string) (*message.Message, Origin) {
	msg := message.NewMessage(id, payload)
	_ = json.Unmarshal([]byte(metadata), &msg.Metadata)
	return msg, Decode(queue, msg)
}

const maxValue = 64 << 10

// TextMetadata returns a copy of metadata in which invalid text is replaced and long entries are truncated.
func TextMetadata(metadata map[string]string) map[string]string {
	text := make(map[string]string, len(metadata))
	// Sort the keys, because two keys can have the same text form.
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		text[fit(key, inbox.MaxID)] = fit(metadata[key], maxValue)
	}
	return text
}

// WithBytes returns a copy of edited in which each entry that the editor left unchanged is restored
// to its exact bytes in original. Editors see only the text form of an entry; see [TextMetadata].
func WithBytes(edited, original map[string]string) map[string]string {
	metadata := maps.Clone(edited)
	for key, value := range original {
		textKey := fit(key, inbox.MaxID)
		if given, ok := edited[textKey]; ok && given == fit(value, maxValue) {
			delete(metadata, textKey)
			metadata[key] = value
		}
	}
	return metadata
}

// fit converts text to valid UTF-8 without NUL bytes and truncates it to at most limit bytes.
func fit(text string, limit int) string {
	if len(text) > limit {
		limit -= len("…")
	}
	return inbox.Clean(text, limit)
}
