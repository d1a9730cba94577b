package identity

import (
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// A producer can send two different messages with one ID. The second is then stored as a dead letter under a generated
// ID: "reused-" and 26 characters. The first 13 are a hash of the original ID, so that a lookup or an erasure by that ID
// finds the row through an index. The other 13 also depend on the content, the tenant and the idempotency key, so that
// each message gets one row. Earlier releases, with row format 3, use a single hash for all 26.

// ErrIDReused is the error of the "reused-" dead letter of a conflict.
var ErrIDReused = errors.New("a different message has this ID; " +
	"discard this one if it is a duplicate, or else replay it by its row number; " +
	"give each message a unique ID, or set an idempotency key if a resend can have other bytes")

// ErrIDReusedInHandler is [ErrIDReused] for a message that a handler has received. Only a handler can accept conflicts.
var ErrIDReusedInHandler = fmt.Errorf("%w; to skip such messages as duplicates, add %s to AcceptWarnings",
	ErrIDReused, LogIDReused.Event)

const (
	reusedPrefix     = "reused-"
	halfDigestLength = 13
	digestUpperBound = "W" // sorts after every character of a digest
)

// ReusedID returns the ID under which the message of key is stored if a different message has its ID. key must have its
// Digest.
func ReusedID(key inbox.Key) string {
	return reusedIDWith(key, fmt.Sprintf("%d\x00%s", key.Digest, key.Tenant))
}

// reusedIDWith returns an ID in the [ReusedRange] of key that depends on its idempotency key and on detail.
func reusedIDWith(key inbox.Key, detail string) string {
	from, _ := ReusedRange(key.MessageID)

	// The replay of a "reused-" row runs under the ID of that row. If it needs another such row, that one must stay in
	// the range of the original ID, or an erasure would miss it.
	if rowformat.IsReused(key.MessageID) {
		from = RangeOfReused(key.MessageID)
	}

	return from + reuseDigest(key, detail)[:halfDigestLength]
}

// FormerReusedID returns the ID under which row format 3 stores a payload whose key belongs to another message. Rows
// from earlier releases keep such IDs, so a search for the rows of a message must recognize them too.
func FormerReusedID(key inbox.Key, payload []byte) string {
	return reusedPrefix + reuseDigest(key, string(payload))
}

// reuseDigest hashes the ID, idempotency key and detail. Stored row IDs contain the result, so it must not change.
func reuseDigest(key inbox.Key, detail string) string {
	return digest(key.MessageID + "\x00" + key.IdempotencyKey + "\x00" + detail)
}

// IsReusedOf reports whether rowID is a generated ID in the [ReusedRange] of id.
func IsReusedOf(rowID, id string) bool {
	if !rowformat.IsReused(rowID) {
		return false
	}

	from, to := ReusedRange(id)
	return from <= rowID && rowID < to
}

// RangeOfReused returns the lower bound of the [ReusedRange] that contains rowID, which must be a "reused-" ID.
func RangeOfReused(rowID string) (from string) { return rowID[:len(reusedPrefix)+halfDigestLength] }

// ReusedRange returns the bounds of the IDs under which other payloads with the given ID are stored. The
// upper bound is exclusive.
func ReusedRange(id string) (from, to string) {
	from = reusedPrefix + digest(id)[:halfDigestLength]
	return from, from + digestUpperBound
}
