package identity

import (
	"bytes"
	"crypto/sha256"
	"encoding/base32"
	"maps"
	"regexp"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
)

// Copy is a message in a retrying or dead row, or a delivery that is about to be stored.
type Copy struct {
	rowformat.Origin
	Key     inbox.Key
	Message *message.Message
	Failed  bool // a delivery of this copy has failed
}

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
	switch {
	case mayDiffer(stored, delivered, ids) && !sameContent(stored, delivered):
		return Apart
	case stored.Failed || delivered.Failed:
		return Replace
	case !samePayload(stored, delivered):
		// The first payload must run first, and the second is needed if the first fails.
		return Apart
	case stored.KeyConfirmed || stored.Key == delivered.Key:
		return Keep
	}
	return Replace // the delivery may have the real key
}

// mayDiffer reports whether the middlewares could give the two copies different IDs.
func mayDiffer(a, b Copy, ids delivery.IDs) bool {
	switch ids {
	case delivery.IDsChanged:
		return !a.KeyConfirmed || !b.KeyConfirmed
	case delivery.IDsUnknown:
		return !a.KeyConfirmed && !b.KeyConfirmed
	default:
		return false
	}
}

// Unchanged reports whether delivered is the stored message with the same payload. It assumes so if
// an operator has edited the stored message.
func Unchanged(stored, delivered Copy, ids delivery.IDs) bool {
	return stored.Edited || samePayload(stored, delivered) && (!mayDiffer(stored, delivered, ids) || sameContent(stored, delivered))
}

func samePayload(a, b Copy) bool { return bytes.Equal(a.Message.Payload, b.Message.Payload) }

func sameContent(a, b Copy) bool {
	return samePayload(a, b) && maps.Equal(transport.StableMetadata(a.Message.Metadata), transport.StableMetadata(b.Message.Metadata))
}

// OfRow returns the ID of the message in the row with the given ID. For a message that a middleware
// splits, it returns the ID of the first part.
func OfRow(id string, origin rowformat.Origin) string {
	if origin.InnerID != "" {
		return origin.InnerID
	}
	if prefix, ok := cutDigest(id); ok && origin.GeneratedID {
		return prefix
	}
	return id
}

// maxPrefix limits the prefix of an "ID#DIGEST" ID, so that the ID fits in inbox.MaxID bytes.
const maxPrefix = 200

// qualify returns an ID of the form "<prefix>#<hash of detail>". A long prefix is truncated and
// included in the hash, so that different prefixes still give different IDs.
func qualify(prefix, detail string) string {
	if len(prefix) > maxPrefix {
		detail = prefix + detail
	}
	return inbox.Clean(prefix, maxPrefix) + "#" + digest(detail)
}

var qualified = regexp.MustCompile(`(?s)^(.+)#[0-9A-V]{26}$`)

func cutDigest(id string) (prefix string, ok bool) {
	if match := qualified.FindStringSubmatch(id); match != nil {
		return match[1], true
	}
	return id, false
}

// digest returns a 26-character hash of text, the same length as a ULID.
func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return base32.HexEncoding.EncodeToString(sum[:])[:26]
}
