package rowformat

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// CloudEventID returns the message id of a CloudEvent. It includes the source, because event ids are unique only per source.
func CloudEventID(source, id string) string {
	whole := source + " " + id
	if len(whole) <= inbox.MaxID {
		return whole
	}
	sum := sha256.Sum256([]byte(whole))
	return hex.EncodeToString(sum[:])
}
