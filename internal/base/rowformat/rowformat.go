// Package rowformat reads and writes the state that stored rows encode in text columns: the retry
// queue suffix of the consumer name, the original versions of edited messages, the consumer markers,
// and the delivery header in the metadata. It also derives consumer names and the message IDs of
// CloudEvents.
//
// These formats must not change, because earlier releases share the same tables. Each dialect's
// parts.sql file contains their SQL equivalents. Do not encode further state in consumer names or
// in last_error.
//
// Each row format adds to the previous one. docs/upgrade-notes.md#formats-by-commit lists their commits.
//
//  1. Retry queues, the originals of edited messages, and the markers of renamed consumers.
//  2. A delivery header with the message's origin, keys and Kafka position. Records of dead hooks, and
//     ordering keys derived from partitions.
//  3. A message's delivered ID and parts in that header. Stripped rows, "reused-" rows, the markers of
//     splitting consumers, claims that have not started, and nil payloads.
//  4. "reused-" IDs that can be found by the original ID, and a stripped row for every erased message.
//  5. The ack deadline of the first delivery in the delivery header.
//  6. A delivery header for messages from an intake, and their scoped idempotency keys.
//  7. In that header, whether the intake's inbox row outlasts the message's death.
//
// Other packages define these stored values:
//
//   - identity: "reused-" IDs, and the ID of a Kafka record that has none
//   - recurring: the IDs and metadata of recurring messages
//   - inboxstore: the stripped rows of canceled and erased messages
//   - outboxstore: the metadata suffixes that distinguish nil and empty payloads
//   - kafka: the metadata of undecodable records and of committed offsets
package rowformat

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"regexp"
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

// SplitMarker is the message ID of the inbox row that records that a consumer's middleware has given a
// message's own ID to one of its parts. Like a [RenameMarker], the row is never purged. It belongs to the
// [DeadHookConsumer], so that it does not count as a message under a consumer's former name.
const SplitMarker = "(the consumer splits messages)"

// OriginalMark is the start of [OriginalSuffix]. When a dead message is edited, its previous
// version is saved in a row whose consumer or topic has that suffix, as in "billing (as it was 1)".
const OriginalMark = " (as it was"

// OriginalSuffix returns the suffix " (as it was n)". Before the nth edit of a dead message,
// counting from 1, the message is copied to a row whose consumer (in the outbox, topic) ends in
// this suffix.
func OriginalSuffix(n int) string { return fmt.Sprintf("%s %d)", OriginalMark, n) }

// EditorLine returns a line with the name of the person who edited a dead message. The saved copy
// of the unedited message has this line at the start of its last_error column.
func EditorLine(editor string) string { return editor + "\n" }

// OriginalOwner removes an [OriginalSuffix] from name and reports whether there was one.
func OriginalOwner(name string) (owner string, ok bool) {
	at := strings.LastIndex(name, OriginalMark+" ")
	if at < 0 {
		return name, false
	}

	number, closed := strings.CutSuffix(name[at+len(OriginalMark+" "):], ")")
	isNumber := number != "" && strings.Trim(number, "0123456789") == ""
	if !closed || !isNumber {
		return name, false
	}

	return name[:at], true
}

// ParseOriginal reports whether a processed or published row is really the copy of a dead message
// that was saved before an edit. name is the row's consumer or topic, and text is its last_error
// column. In such a copy, name ends in an [OriginalSuffix] and text starts with an [EditorLine].
// ParseOriginal then returns the name without the suffix, the editor's name, and the rest of text.
//
// Both signs are required, because a user can choose a name that happens to end like the suffix.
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

// Origin describes how a message entered the inbox. The zero value means that Accept stored it.
type Origin struct {
	// Broker is set if the message was delivered by a broker rather than stored by Accept.
	Broker bool `json:"broker,omitempty"`
	// Undecorated is set if the row holds the message as the broker delivered it, before the
	// router's subscriber decorators changed it. The decorators' changes are then applied on each
	// retry.
	Undecorated bool `json:"undecorated,omitempty"`
	// KeyConfirmed is set if the row's idempotency key was computed for deduplication, after the
	// application's middlewares, and belongs to the whole message. An unconfirmed key may be wrong,
	// so it is not proof that the message is a duplicate.
	KeyConfirmed bool `json:"key_confirmed,omitempty"`
	// Edited is set if an operator has edited the message.
	Edited bool `json:"operator_edited,omitempty"`
	// RecomputeKey is set if the idempotency key depends only on the stored message, and not on
	// context values of the broker's delivery. A retry can then compute the key again instead of
	// using the stored one.
	RecomputeKey bool `json:"recompute_key,omitempty"`
	// GeneratedID is set if the library generated the row's message ID, for example "invalid-..."
	// for a message without a valid ID. A retry then derives the ID for deduplication from the
	// message instead of using the row's ID.
	GeneratedID bool `json:"generated_id,omitempty"`
	// InnerID is set if an application middleware changed the message ID before the inbox
	// middleware ran, for example by unwrapping the message. It holds the changed ID. The row's
	// idempotency key was computed for that inner message.
	InnerID string `json:"inner_id,omitempty"`
	// TransportID, TransportTenant and TransportKey are set if the message ID, the tenant or the
	// idempotency key, respectively, was computed from values that the broker's subscriber put in
	// the message's context. A retry from the database lacks those values, so it relies on the
	// stored ID, tenant or key.
	TransportID     bool `json:"transport_id,omitempty"`
	TransportTenant bool `json:"transport_tenant,omitempty"`
	TransportKey    bool `json:"transport_key,omitempty"`
	// Decorated is set if the row includes the changes of the subscriber decorators and the handler
	// uses the inbox middleware. The decorators run again on a retry and may drop their own output.
	// A retry that is acked before it reaches the inbox middlewares is therefore marked as dead, so
	// that the message is not lost.
	Decorated bool `json:"decorated,omitempty"`
	// AddedMetadata holds the metadata entries that subscriber decorators added. It is encoded as a
	// URL query, which preserves binary values.
	AddedMetadata string `json:"added_metadata,omitempty"`
	// KafkaValues holds the values that watermill-kafka put in the message's context, as encoded by
	// introspect.SaveKafkaValues.
	KafkaValues string `json:"kafka_values,omitempty"`
	// AheadOfOffset is set if the subscriber acks records ahead of its committed offset. Even after a
	// clean stop, the partition's next consumer can receive the message again.
	AheadOfOffset bool `json:"ahead_of_offset,omitempty"`
	// Invalid is the error of a message without a valid ID that is in the retry queue because its
	// dead hook failed. Its retries do not run the handler. It is cleared when the message is dead.
	Invalid string `json:"invalid,omitempty"`
	// DeliveredID is the ID with which the broker delivered the message. It is set if the row's ID
	// comes from a middleware or has a digest.
	DeliveredID string `json:"delivered_id,omitempty"`
	// Parts holds the IDs of the messages into which a middleware splits the message, as a URL query.
	// A single ID means that the message may have further parts.
	Parts string `json:"parts,omitempty"`
	// FromAccepted is set if the row holds the remaining parts of a message that Accept stored under DeliveredID.
	FromAccepted bool `json:"from_accepted,omitempty"`
	// PassedOn is set if the application's middlewares have passed the message on in a failed run or a
	// probe. They may then mistake its next delivery for a duplicate.
	PassedOn bool `json:"probed,omitempty"`
	// KeyFromMessage is set if the idempotency key is unconfirmed, but was computed from the message
	// alone and no middleware is known to change keys. A cancellation then covers the key.
	KeyFromMessage bool `json:"key_from_message,omitempty"`
	// SecondPayload is set if the message has a separate row because another payload was stored under its
	// ID. Unlike a comparison of the payloads, it survives a restart and an edit.
	SecondPayload bool `json:"second_payload,omitempty"`
	// AckDeadlineMillis is set if the broker's subscriber cancels deliveries at an ack deadline. The
	// message's retries then have a time limit too.
	AckDeadlineMillis int64 `json:"ack_deadline_ms,omitempty"`
	// Intake is set if throttle.Intake has stored the message.
	Intake *Intake `json:"intake,omitempty"`
}

// AddedMetadata returns the metadata entries that subscriber decorators added to a message, encoded
// as a URL query. original and decorated are the metadata before and after the decorators ran.
func AddedMetadata(original, decorated message.Metadata) string {
	added := url.Values{}
	for key, value := range decorated {
		if _, found := original[key]; !found {
			added.Set(key, value)
		}
	}
	return added.Encode()
}

// RestoreAdded copies o.AddedMetadata, the entries that subscriber decorators added on the first
// delivery, into a retried msg. It does not overwrite a non-empty value. It also skips any key in
// stored, the row's metadata, so that a value that an operator has cleared stays empty.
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

// rowName returns the value of [header.Row]. It is the same in both queues of a consumer.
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

	// The header also holds the exact metadata if the text form has changed an entry, or if the header
	// will overwrite one.
	_, usesHeaderKey := text[headerKey]
	if usesHeaderKey || !maps.Equal(text, msg.Metadata) {
		for key, value := range msg.Metadata {
			h.Metadata = append(h.Metadata, [2][]byte{[]byte(key), []byte(value)})
		}
	}

	// Decode takes a row without a header for a message that Accept has stored unchanged.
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
	if !found {
		return Origin{Broker: IsRetryQueue(queue)}
	}

	// h escapes to the heap, so it is declared only once a header is found.
	var h header
	if err := json.Unmarshal([]byte(encoded), &h); err != nil {
		return Origin{Broker: IsRetryQueue(queue)}
	}

	switch {
	case h.Row == "" && IsRetryQueue(queue): // row format 1
		h.Broker = !h.Accepted
	case h.Row != rowName(queue, msg.UUID): // the header was copied from another message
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

		// The row holds the metadata twice: as text, and as exact bytes in the header. Earlier
		// releases applied an operator's edit only to the text. If the two differ, apply that edit
		// to the exact bytes too.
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

// ReservedEntry returns the key of a metadata entry of msg that [Decode] would mistake for the
// library's own header if msg were stored in queue. It returns "" if there is none.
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

// maxValue limits the text form of a metadata value, in bytes.
const maxValue = 64 << 10

// TextMetadata returns a copy of metadata in which invalid text is replaced and long entries are truncated.
func TextMetadata(metadata map[string]string) map[string]string {
	text := make(map[string]string, len(metadata))

	// Two keys can become equal when they are sanitized or truncated. Sorting ensures that the same
	// one always wins.
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		text[fitText(key, inbox.MaxID)] = fitText(metadata[key], maxValue)
	}
	return text
}

// WithBytes keeps an edit from corrupting binary or long metadata. An operator edits the sanitized
// text that [TextMetadata] returns for original. WithBytes returns a copy of edited in which each
// entry that the operator did not change has its exact bytes from original again.
func WithBytes(edited, original map[string]string) map[string]string {
	metadata := maps.Clone(edited)
	for key, value := range original {
		textKey := fitText(key, inbox.MaxID)
		if given, ok := edited[textKey]; ok && given == fitText(value, maxValue) {
			delete(metadata, textKey)
			metadata[key] = value
		}
	}

	return metadata
}

// fitText converts text to valid UTF-8 without NUL bytes and truncates it to at most limit bytes.
func fitText(text string, limit int) string {
	if len(text) > limit {
		limit -= len("…") // inbox.Clean appends this mark to a truncated text
	}
	return inbox.Clean(text, limit)
}

// IsReused reports whether id is the generated ID of a row whose payload arrived with the ID of another
// message. A replay by filter skips such a row.
func IsReused(id string) bool { return reusedPattern.MatchString(id) }

var reusedPattern = regexp.MustCompile(`^reused-[0-9A-V]{26}$`)
