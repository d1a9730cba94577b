// Package retries stores a message that has failed or must wait, and changes its state until it is processed.
//
// A transition updates the message's row in inbox_stored, or creates it:
//
//	Postpone  delivered -> retrying
//	Behind    delivered -> blocked behind an earlier message with the same ordering key
//	Bury      delivered -> dead
//	GiveUp    retrying, blocked, or running with an expired lease -> dead
//	Replay    dead -> pending, last in its ordering key
//
// A row changes its state in place, because a copy could omit a field.
//
// A message that Accept stored stays in its consumer's queue. Its inbox row (the deduplication
// record) reserves its ID and idempotency key until the message is dead. A message from a broker is
// stored in the retry queue and has no inbox row. It is deduplicated on delivery, exactly like a
// redelivery.
//
// The state columns hold these values. In inbox_messages, a stands for accepted, l for leased and p for processed. In
// the retry queue, the consumer column has the suffix that [rowformat.RetryQueue] adds.
//
//	message                                   inbox_messages  inbox_stored
//	accepted: pending, scheduled or retrying  a               accepted
//	accepted: running                         a               leased
//	accepted: processed                       p               processed
//	broker: running in leased mode            l               no row
//	broker: in the retry queue                no row          accepted, or leased while it runs
//	broker: processed                         p               no row
//	dead                                      no row          dead
//	canceled                                  p               canceled
//
// A delivery from the inbox can change its row only while it holds the lease. If a delivery from the broker fails and
// replaces the message, that lease is revoked. If the broker has only redelivered the stored message unchanged, the row
// retains its lease, failure count and due time.
//
// A retry becomes redundant when another delivery processes the message, or when a concurrent
// Accept takes its ID. A redundant retry is not listed, does not block its ordering key, and is
// deleted when it is due. If that delivery or Accept was a different message, the retry is still delivered, and ends as
// a "reused-" dead letter.
package retries
