// Package dedup deduplicates deliveries, by their rows in inbox_messages. [Table.TryBegin] is its main path.
//
// The handler's transaction first inserts an inbox row, which is unique by message ID and by idempotency key. If the
// insert succeeds, the message is new, and the commit records it as processed. If it conflicts, the state of the
// existing row decides the outcome.
//
// A message that Accept stored already has its row, and is fenced instead: updated to processed if the delivery's lease
// is still current.
//
// The package also skips the duplicate of a compensated message, so it reads hook records. Package hookrecord writes them.
package dedup
