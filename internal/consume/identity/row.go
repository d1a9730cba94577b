package identity

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base32"
	"maps"
	"regexp"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
)

// This file compares a delivery with the stored message that has its ID.

// Copy is a message in a retrying or dead row, or a delivery that is about to be stored.
type Copy struct {
	rowformat.Origin
	Key     inbox.Key
	Message *message.Message
	Failed  bool // a delivery of this copy has failed
	// KeepPayloads is [delivery.Details.KeepPayloads].
	KeepPayloads bool
}

// A CopyReader returns the retrying or dead message with the ID of key. Its Message is nil if there is
// none.
type CopyReader func(ctx context.Context, key inbox.Key) (Copy, error)

// A CopyMover replaces the row details.MovedFrom with a dead message, in a savepoint of the transaction
// of ctx.
type CopyMover func(ctx context.Context, dead inbox.Dead, details delivery.Details) error

// Verdict tells the store what to do with a delivery whose ID already has a row.
type Verdict int

const (
	// Replace overwrites the row, because the producer may have corrected the message.
	Replace Verdict = iota
	// Keep leaves the row unchanged. The delivery is a duplicate of a message that has not run yet.
	Keep
	// Apart requires a separate row; see [Record.Apart].
	Apart
)

// Compare returns the verdict on a delivery with the ID of a stored message.
func Compare(stored, delivered Copy, ids delivery.IDs) Verdict {
	if !stored.Broker || stored.Edited {
		return Replace // the store protects an edit
	}

	mayBeAnotherMessage := mayDiffer(stored, delivered, ids) && !sameContent(stored, delivered)

	switch {
	case mayBeAnotherMessage, IsSecondPayload(stored, delivered):
		return Apart
	case stored.Failed || delivered.Failed:
		return Replace
	case !samePayload(stored, delivered) && !sameKey(delivered.Key, stored.Key):
		// The first payload must run first, and the second is needed if the first fails.
		return Apart
	case stored.KeyConfirmed || stored.Key == delivered.Key:
		return Keep
	}

	return Replace // the delivery may have the real key
}

// IsSecondPayload reports whether Config.Strict counts delivered as a reuse of the ID of stored.
func IsSecondPayload(stored, delivered Copy) bool {
	return delivered.KeepPayloads && !sameKey(delivered.Key, stored.Key) && !samePayload(stored, delivered)
}

// IsDoubtful reports whether a stored message has a separate row although it has never reached the inbox stage.
func IsDoubtful(s *delivery.Stored) bool {
	return s.GeneratedID && s.DeliveredID != "" && s.InnerID == "" && s.Parts == "" && !s.Edited
}

// IsCopyOf reports whether d, which has reached the inbox stage with the ID of stored, is that message. The identity of
// stored must be final too. It was provisional or accepted when a doubtful copy arrived, so stored has run since.
func IsCopyOf(d *delivery.Delivery, stored Copy) bool {
	final := !stored.Broker || (stored.KeyConfirmed && stored.InnerID == "")
	return stored.Message != nil && final && d.Parts() == nil && sameMessage(d, stored)
}

// mayDiffer reports whether the middlewares could give the two copies different IDs.
func mayDiffer(a, b Copy, ids delivery.IDs) bool {
	// A row whose ID has a digest already belongs to one particular message.
	if _, hasDigest := CutDigest(a.Key.MessageID); hasDigest && a.GeneratedID {
		return false
	}

	switch {
	case a.hasFinalID() && b.hasFinalID():
		return OfRow(a.Key.MessageID, a.Origin) != OfRow(b.Key.MessageID, b.Origin)
	case a.hasFinalID() || b.hasFinalID():
		// One copy has passed the middlewares, so assume a difference only if they have changed an ID.
		return ids == delivery.IDsChanged || a.InnerID != "" || b.InnerID != ""
	}

	// Neither copy has passed the middlewares, so assume a difference unless they are known to keep IDs.
	return ids != delivery.IDsStable
}

// hasFinalID reports whether the copy's ID was computed after the application's middlewares.
func (c Copy) hasFinalID() bool { return c.KeyConfirmed || c.InnerID != "" }

// Unchanged reports whether delivered is the stored message with the same payload, tenant and idempotency key. It assumes so if
// an operator has edited the stored message.
func Unchanged(stored, delivered Copy, ids delivery.IDs) bool {
	if stored.Edited {
		return true
	}
	if !samePayload(stored, delivered) {
		return false
	}

	// If the identities may differ, only equal metadata shows that the copies are one message.
	sameIdentity := !keysDiffer(stored, delivered) && !mayDiffer(stored, delivered, ids)
	return sameIdentity || sameContent(stored, delivered)
}

// keysDiffer reports whether the copies are known to differ in their tenants or idempotency keys. A key
// that a middleware may have changed cannot be compared with a key from before the middlewares.
func keysDiffer(stored, delivered Copy) bool {
	canCompare := stored.RecomputeKey || stored.KeyConfirmed == delivered.KeyConfirmed
	if !canCompare {
		return false
	}

	differ := func(a, b string) bool { return a != "" && b != "" && a != b }
	return differ(stored.Key.IdempotencyKey, delivered.Key.IdempotencyKey) ||
		differ(stored.Key.Tenant, delivered.Key.Tenant)
}

func samePayload(a, b Copy) bool { return bytes.Equal(a.Message.Payload, b.Message.Payload) }

// sameContent compares the payloads, and the metadata that a redelivery does not change.
func sameContent(a, b Copy) bool {
	return samePayload(a, b) &&
		maps.Equal(transport.StableMetadata(a.Message.Metadata), transport.StableMetadata(b.Message.Metadata))
}

// OfRow returns the ID of the message in the row with the given ID. For a message that a middleware
// splits, it returns the ID of the first part.
func OfRow(id string, origin rowformat.Origin) string {
	if prefix, ok := CutDigest(id); ok && origin.GeneratedID {
		id = cmp.Or(origin.DeliveredID, prefix) // row format 2 stores only the prefix
	}
	return cmp.Or(origin.InnerID, id)
}

// Others returns the IDs under which the message in a row is deduplicated, except that of the row.
func Others(id string, origin rowformat.Origin) []string {
	ids := append(PartsOf(origin), OfRow(id, origin))
	return slices.DeleteFunc(ids, func(other string) bool { return other == id })
}

// CopyRange returns the bounds of the "ID#DIGEST" IDs of a message. The upper bound is exclusive.
func CopyRange(id string) (from, to string) {
	prefix := inbox.Clean(id, MaxPrefix)
	return prefix + "#0", prefix + "#W" // the characters of a digest are 0 to 9 and A to V
}

// MaxPrefix limits the prefix of an "ID#DIGEST" ID, so that the ID fits in inbox.MaxID bytes.
const MaxPrefix = 200

// qualify returns an ID of the form "<prefix>#<hash of detail>". A long prefix is truncated and
// included in the hash, so that different prefixes still give different IDs.
func qualify(prefix, detail string) string {
	if len(prefix) > MaxPrefix {
		detail = prefix + detail
	}
	return inbox.Clean(prefix, MaxPrefix) + "#" + digest(detail)
}

var qualifiedID = regexp.MustCompile(`(?s)^(.+)#[0-9A-V]{26}$`)

// CutDigest returns the prefix of an ID of the form "ID#DIGEST". The prefix of a long ID is truncated.
func CutDigest(id string) (prefix string, ok bool) {
	if match := qualifiedID.FindStringSubmatch(id); match != nil {
		return match[1], true
	}
	return id, false
}

// digest returns a 26-character hash of text, the same length as a ULID.
func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return base32.HexEncoding.EncodeToString(sum[:])[:26]
}
