// Package rowformat reads and writes the state that stored rows encode in text columns: the retry
// queue suffix of the consumer name, the original versions of edited messages, the consumer markers,
// and the delivery header in the metadata. It also derives consumer names and the message IDs of
// CloudEvents.
//
// These formats must not change, because the tables hold rows of earlier releases. Each dialect's
// parts.sql file contains their SQL equivalents. Do not encode further state in consumer names or
// in last_error.
//
// Each row format adds to the previous one. tests/compat/README.md lists their commits.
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
//  8. "reused-" IDs that derive from the digest, tenant and key. An intake's header has that digest, and names the
//     inbox rows that reserve its original idempotency key.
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
	"regexp"
	"strings"
)

// Terms that the list of formats uses: A "marker" is an inbox row with a reserved message ID, which records a fact
// about a consumer. The "delivery header" is a metadata entry that the library adds to a stored message. A
// "stripped" row is what remains of a canceled or erased message without its content. A "reused-" row holds a
// payload that arrived with the ID of another message. An "intake" is a handler that stores a broker's messages for
// a throttled consumer. The "delivered ID" is the ID with which a message arrived, and its "parts" are the messages
// into which a middleware has split it.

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

// SplitMarker is the message ID of an inbox row with which earlier releases record that a consumer's middleware splits
// messages. Nothing reads that row anymore, but it is never purged, and must not be taken for a message. It is stored
// under the name from [DeadHookConsumer].
const SplitMarker = "(the consumer splits messages)"

// IsReused reports whether id is the generated ID of a row whose payload arrived with the ID of another message.
// That payload may be a duplicate, whose replay would repeat an effect, so a replay by filter skips such a row.
func IsReused(id string) bool { return reusedPattern.MatchString(id) }

var reusedPattern = regexp.MustCompile(`^reused-[0-9A-V]{26}$`)
