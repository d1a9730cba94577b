package record

import (
	"cmp"
	"database/sql"
	"encoding/json"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// States of a row in inbox_stored.
const (
	Pending = "accepted"
	Leased  = "leased"
	Dead    = "dead"
)

// Record is the in-memory form of a row in inbox_stored. A record that [Table.Lock] returns has no
// payload, topic or ordering key, because changing a message's state does not need them.
type Record struct {
	Seq                int64
	Queue, State       string
	Key                inbox.Key
	Topic, OrderingKey string
	Message            *message.Message
	Origin             rowformat.Origin
	MustRun            bool // the message has failed in its handler, or has been dead; not read from a SQL row

	// These fields are set only for a new delivery, from the options of its call.
	protectOtherPayload   bool   // the delivery must not replace the retry of a different message
	MovedFrom             string // the ID of a retrying or dead row that this dead row replaces, if any
	ConflictsWith         string // the ID with which the message of a "reused-" row has arrived, if known
	SparesCompensated     bool   // the delivery must not replace a dead letter whose dead hook has committed
	callerSkipsRetryQueue bool   // the caller does not deliver the retry queue

	// These fields are set only for a dead row that Bury inserts.
	contentType, source string
	occurredAt          time.Time

	// AwaitsFinalKey is set for a dead row that is replayed although its ID has an inbox row; see DiffersOnlyByEstimate.
	AwaitsFinalKey bool

	dueAt               time.Time // set only for a row of the retry queue that a delivery is compared with
	Attempts            int       // the number of failed deliveries
	LastError           sql.NullString
	LacksPayload        bool   // the row was read without its payload
	RawMetadata         string // the metadata column of a locked row
	undecodableMetadata string // the metadata column, if it cannot be decoded
}

// SetFailure sets the last error and the number of failed deliveries. It writes nothing.
func (r *Record) SetFailure(cause string, attempts int) {
	r.LastError = sql.NullString{String: inbox.Clean(cause, MaxErrorLength), Valid: true}
	r.Attempts = attempts
}

// AdoptKeyOf updates the tenant, idempotency key and digest of a message from a broker to those of failed,
// which the latest delivery computed. The stored values may be guesses, if an earlier delivery
// failed before computing them. A message that Accept stored is left unchanged.
func (r *Record) AdoptKeyOf(failed *Record) {
	if r.Origin.Broker {
		r.Key.Tenant = failed.Key.Tenant
		r.Key.IdempotencyKey = failed.Key.IdempotencyKey
		r.Key.Digest = cmp.Or(failed.Key.Digest, r.Key.Digest)
		r.Origin = failed.Origin
	}
}

// ConfirmedKey returns the key to use for deduplicating the record. If the message failed before
// the inbox middleware computed its idempotency key, the stored key is only an estimate.
// ConfirmedKey then omits it and the tenant, so that a wrong estimate cannot make
// the message look like a duplicate.
func (r *Record) ConfirmedKey() inbox.Key {
	if r.Origin.Broker && !r.Origin.KeyConfirmed {
		return inbox.Key{Consumer: r.Key.Consumer, MessageID: r.Key.MessageID, Digest: r.Key.Digest}
	}
	return r.Key
}

// Metadata returns the value for the record's metadata column. If the stored value could not be
// decoded, it is returned unchanged. Replacing it with empty metadata would let a replay deliver
// the message with its metadata missing.
func (r *Record) Metadata() string {
	if r.undecodableMetadata != "" {
		return r.undecodableMetadata
	}
	return rowformat.Encode(r.Queue, r.Key.MessageID, r.Message, r.Origin)
}

// Payload returns the value for the record's payload column. A nil payload becomes an empty one,
// because the column does not allow NULL.
func (r *Record) Payload() []byte {
	if r.Message.Payload == nil {
		return []byte{}
	}
	return r.Message.Payload
}

// lockScanDest returns the scan destinations for a row of lock_stored_row. Call decode after the scan.
func (r *Record) lockScanDest() []any {
	return []any{
		&r.Queue, &r.Key.MessageID, &r.State, &r.Key.Tenant, &r.Key.IdempotencyKey,
		&r.RawMetadata, &r.LastError, &r.Attempts, &r.Key.Digest,
	}
}

// decode sets the fields that derive from the scanned columns. If the metadata is not a valid JSON object of strings,
// decode saves it in undecodableMetadata, so that [Record.Metadata] writes it back unchanged.
func (r *Record) decode() { r.decodeWith(nil) }

// decodeWith is decode for a row whose payload has been read. A nil payload stands for one that has not.
func (r *Record) decodeWith(payload []byte) {
	r.LacksPayload = payload == nil
	if r.LacksPayload {
		payload = []byte{}
	}

	r.Key.Consumer = rowformat.Consumer(r.Queue)
	r.Message, r.Origin = rowformat.Parse(r.Queue, r.Key.MessageID, payload, r.RawMetadata)
	if json.Unmarshal([]byte(r.RawMetadata), new(map[string]string)) != nil {
		r.undecodableMetadata = r.RawMetadata
	}
}

// AsCopy returns the form of r that package identity compares.
func (r *Record) AsCopy() ident.Copy {
	c := ident.Copy{
		Origin:              r.Origin,
		Key:                 r.Key,
		Message:             r.Message,
		Failed:              r.Attempts > 0 || r.LastError.Valid || r.State == Dead,
		Dead:                r.State == Dead,
		ProtectOtherPayload: r.protectOtherPayload,
	}
	if r.LacksPayload {
		c.Message = nil
	}
	return c
}

// UnderID returns a copy of r with another message ID.
func (r *Record) UnderID(id string) *Record {
	renamed := *r
	renamed.Key.MessageID = id
	return &renamed
}

// MaxErrorLength is the length, in bytes, to which a stored error text is truncated.
const MaxErrorLength = 2048

// The states of a finished row in inbox_stored. The original of an edited message is stored as processed.
const (
	Processed = "processed"
	Canceled  = "canceled"
)

// MessageKey returns the key under which the message in r is deduplicated. Its ID can differ from that of the row.
func (r *Record) MessageKey() inbox.Key {
	key := r.ConfirmedKey()
	key.MessageID = ident.MessageIDOfRow(key.MessageID, r.Origin)
	return key
}
