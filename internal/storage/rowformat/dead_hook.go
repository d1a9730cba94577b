package rowformat

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// The dead hook is the application's OnDead function, which runs when a message becomes dead. A replayed message
// can die again, and the hook's effect, such as a refund, must not repeat. The hook is therefore deduplicated like
// a handler: it commits with an inbox row, under a consumer name that this file derives.

// deadHookPrefix has the form of a service prefix on purpose. The purge statements keep an inbox row of the consumer
// "service/name" while the consumer "name" has a dead or retrying message with the same ID or idempotency key. They
// treat "(dead hook)/name" the same way, so the row that records a hook is not purged while its message can still be
// replayed.
const deadHookPrefix = "(dead hook)/"

// DeadHookConsumer returns the consumer name of the inbox rows that record for which of consumer's
// messages the dead hook has committed. If the name would be too long, it contains a hash of
// consumer instead.
func DeadHookConsumer(consumer string) string {
	if len(deadHookPrefix)+len(consumer) > inbox.MaxID {
		sum := sha256.Sum256([]byte(consumer))
		consumer = hex.EncodeToString(sum[:])
	}
	return deadHookPrefix + consumer
}

// IsDeadHookConsumer reports whether name is a result of [DeadHookConsumer].
func IsDeadHookConsumer(name string) bool { return strings.HasPrefix(name, deadHookPrefix) }
