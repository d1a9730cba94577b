// Package rowformat reads and writes all state that stored rows encode in text columns: the retry queue in the consumer
// name, the originals of edited messages, the rename marker, and the delivery header in the metadata.
// It also derives the names of consumers and the ids of CloudEvents, which rows contain.
//
// These formats are permanent, because earlier releases share the tables. The parts.sql file of each dialect has their
// SQL equivalents. Do not encode further state in consumer names or in last_error.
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

// RetrySuffix ends the consumer column of a broker's message while it is retrying, blocked or replayed.
const RetrySuffix = " (waits for its next try)"

// RetryQueue returns the name of a consumer's retry queue.
func RetryQueue(consumer string) string { return consumer + RetrySuffix }

// IsRetryQueue reports whether queue, the consumer column of a row, names a retry queue.
func IsRetryQueue(queue string) bool { return strings.HasSuffix(queue, RetrySuffix) }

// Consumer returns the consumer that owns queue.
func Consumer(queue string) string { return strings.TrimSuffix(queue, RetrySuffix) }

// RenameMarker is the message id of the inbox row that records when a consumer got its name.
const RenameMarker = "(since then the consumer has this name)"

// OriginalMark is part of the consumer or topic under which the original of an edited message is stored.
const OriginalMark = " (as it was"

// OriginalSuffix returns the name suffix of the nth original of a message, counting from 1.
func OriginalSuffix(n int) string { return fmt.Sprintf("%s %d)", OriginalMark, n) }

// EditorLine returns the line that names the editor. It precedes the last error of an original.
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

// ParseOriginal reports whether a finished row is the original of an edited message, and splits its name and last error.
// The name alone does not decide, because users can choose a name with the same suffix.
func ParseOriginal(name, text string) (owner, editor, lastError string, ok bool) {
	owner, suffixed := OriginalOwner(name)
	editor, lastError, hasEditor := strings.Cut(text, "\n")
	if !suffixed || !hasEditor {
		return name, "", text, false
	}
	return owner, editor, lastError, true
}

// Origin describes how a message entered the inbox. The zero value describes an accepted message.
type Origin struct {
	// Broker is set for a message that was taken over from a broker.
	Broker bool `json:"broker,omitempty"`
	// Undecorated is set if the message was captured before the router's subscriber decorators.
	Undecorated bool `json:"undecorated,omitempty"`
	// KeyConfirmed is set if the row's idempotency key was computed behind the application's middlewares.
	// An unconfirmed key is an estimate and must not be used to drop a message.
	KeyConfirmed bool `json:"key_confirmed,omitempty"`
	// Edited is set if an operator has edited the message.
	Edited bool `json:"operator_edited,omitempty"`
	// RecomputeKey is set if the idempotency key depends on the stored message alone.
	RecomputeKey bool `json:"recompute_key,omitempty"`
	// GeneratedID is set if the row's id is not the id that deduplicates the message.
	GeneratedID bool `json:"generated_id,omitempty"`
	// InnerID is the id that the inbox layer has used, if it differs from the row's id. The row's idempotency key belongs to it.
	InnerID string `json:"inner_id,omitempty"`
	// TransportID, TransportTenant and TransportKey mark the parts of the key that depend on the transport's context.
	TransportID     bool `json:"transport_id,omitempty"`
	TransportTenant bool `json:"transport_tenant,omitempty"`
	TransportKey    bool `json:"transport_key,omitempty"`
	// Decorated is set if a router or a chain captured the message behind the subscriber decorators.
	Decorated bool `json:"decorated,omitempty"`
	// AddedMetadata holds the entries that subscriber decorators added, as a URL query, which preserves binary values.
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

// RestoreAdded sets the entries of AddedMetadata that the decorators have left empty on a retry.
// It skips the keys of the stored metadata, so that an edit can clear an entry.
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
	// Release 20a0752 omits it, and writes headers in retry queues only.
	Row string `json:"row,omitempty"`
	Origin
	// Accepted marks an accepted message that release 20a0752 moved to a retry queue. SQL expects it to be the last field.
	Accepted bool `json:"accepted,omitempty"`
}

func rowName(queue, id string) string { return Consumer(queue) + " " + id }

// Encode returns the metadata column for msg, stored in queue under id.
func Encode(queue, id string, msg *message.Message, origin Origin) string {
	encoded, _ := json.Marshal(EncodeMap(queue, id, msg, origin)) // cannot fail for strings
	return string(encoded)
}

// EncodeMap is [Encode] without the conversion to JSON.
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

// Decode reverses [Encode] in place. On entry, msg holds the id, payload and metadata of a row in queue.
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
		if h.Row != "" && !maps.Equal(text, msg.Metadata) { // an earlier release has edited the text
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

// ReservedEntry returns the key of a metadata entry that Decode would take for the header of msg in queue, or "".
func ReservedEntry(queue string, msg *message.Message) string {
	if encoded, found := msg.Metadata[headerKey]; found {
		var h header
		if json.Unmarshal([]byte(encoded), &h) == nil && h.Row == rowName(queue, msg.UUID) {
			return headerKey
		}
	}
	return ""
}

// Parse is [Decode] for the columns of a row. Malformed metadata, which only another program can write, is left out.
func Parse(queue, id string, payload []byte, metadata string) (*message.Message, Origin) {
	msg := message.NewMessage(id, payload)
	_ = json.Unmarshal([]byte(metadata), &msg.Metadata)
	return msg, Decode(queue, msg)
}

const maxValue = 64 << 10

// TextMetadata returns a copy of metadata in which invalid text is replaced and long entries are truncated.
func TextMetadata(metadata map[string]string) map[string]string {
	text := make(map[string]string, len(metadata))
	for _, key := range slices.Sorted(maps.Keys(metadata)) { // sorted, because two keys can have the same text form
		text[fit(key, inbox.MaxID)] = fit(metadata[key], maxValue)
	}
	return text
}

// WithBytes returns a copy of edited metadata in which the unchanged text forms of original entries have their bytes again.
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

// fit returns valid text of at most limit bytes.
func fit(text string, limit int) string {
	if len(text) > limit {
		limit -= len("…")
	}
	return inbox.Clean(text, limit)
}
