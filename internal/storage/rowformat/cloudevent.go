package rowformat

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// CloudEventID returns the message ID of a CloudEvent. It includes the source, because event IDs
// are unique only per source. A result that would exceed inbox.MaxID is replaced by its SHA-256
// hash.
func CloudEventID(source, id string) string {
	whole := source + " " + id
	if len(whole) <= inbox.MaxID {
		return whole
	}
	sum := sha256.Sum256([]byte(whole))
	return hex.EncodeToString(sum[:])
}
