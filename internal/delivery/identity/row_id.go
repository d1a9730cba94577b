package identity

import (
	"cmp"
	"crypto/sha256"
	"encoding/base32"
	"regexp"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file builds and reads row IDs of the form "ID#DIGEST". A stored message gets such an ID if a different message
// may have the same ID, so that each has a separate row. The package comment lists the cases.

// MessageIDOfRow returns the ID under which the message in a row is deduplicated. id is the row's ID, and origin its
// header. The result is the header's InnerID, or else the row's ID without its digest.
// For a split message of an earlier release, it is the ID of the first part.
func MessageIDOfRow(id string, origin rowformat.Origin) string {
	// A producer's own ID can look like "ID#DIGEST", so only a generated ID is cut. DeliveredID is preferred, because
	// the prefix of a long ID is truncated. Rows from earlier releases (row format 2) have only the prefix.
	if prefix, ok := CutDigest(id); ok && origin.GeneratedID {
		id = cmp.Or(origin.DeliveredID, prefix)
	}
	return cmp.Or(origin.InnerID, id)
}

// OtherMessageIDs returns the IDs under which the message in a row is deduplicated, except the row's own ID.
// A split message of an earlier release has one such ID per part.
func OtherMessageIDs(id string, origin rowformat.Origin) []string {
	ids := append(PartsOf(origin), MessageIDOfRow(id, origin))
	return slices.DeleteFunc(ids, func(other string) bool { return other == id })
}

// CopyRange returns the bounds of the "ID#DIGEST" IDs of a message. The upper bound is exclusive. The stores search
// that range to find all separate rows of the message. Long IDs can share a truncated prefix, so the range can include
// rows of other messages.
func CopyRange(id string) (from, to string) {
	prefix := inbox.Clean(id, MaxPrefix)
	return prefix + "#0", prefix + "#W" // the characters of a digest are 0 to 9 and A to V
}

// MaxPrefix limits the prefix of an "ID#DIGEST" ID, so that the ID fits in inbox.MaxID bytes.
const MaxPrefix = 200

// appendDigest returns an ID of the form "<prefix>#<hash of detail>". A long prefix is truncated and
// included in the hash, so that different prefixes still give different IDs.
func appendDigest(prefix, detail string) string {
	if len(prefix) > MaxPrefix {
		detail = prefix + detail
	}
	return inbox.Clean(prefix, MaxPrefix) + "#" + digest(detail)
}

var idWithDigestPattern = regexp.MustCompile(`(?s)^(.+)#[0-9A-V]{26}$`)

// CutDigest returns the prefix of an ID of the form "ID#DIGEST". The prefix of a long ID is truncated.
func CutDigest(id string) (prefix string, ok bool) {
	if match := idWithDigestPattern.FindStringSubmatch(id); match != nil {
		return match[1], true
	}
	return id, false
}

// digest returns a 26-character hash of text, the same length as a ULID.
func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return base32.HexEncoding.EncodeToString(sum[:])[:26]
}
