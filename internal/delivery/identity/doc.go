// Package identity decides which message a delivery is.
//
// The identity of a message is its consumer, ID, tenant and idempotency key. Package knownid decides whether
// deliveries with the same consumer and ID are one message; digest.go computes what it compares.
//
// A message keeps the ID that it has before the application's middlewares; see [ErrIDChanged]. Those middlewares can
// still provide its tenant and idempotency key, which are provisional until the message has reached the inbox stage.
//
// The inbox stores a message as it was before the application's middlewares. A row has an ID of the form "ID#DIGEST"
// only where sharing the row of ID could lose a message:
//
//   - Two messages with one ID differ, and neither has passed the middlewares; see [Compare].
//   - A different message with the ID is waiting or dead.
//   - A middleware has changed the message's ID; see [Record.ForChangedID].
//   - The dead hook runs for a message that was stored under another ID; see [Record.UnderMessageID].
//   - A middleware has failed after the message was processed; see [Record.ForFailureAfterCommit].
//
// The header of such a row names its message; see [MessageIDOfRow].
//
// Start with key.go, which computes the key at the inbox stage, and record.go, which describes a delivery for the
// store. failure.go and row.go choose the row of a failed or waiting message. origin.go and key_stored.go let a
// retry from that row keep its key. reuse.go and reused_id.go deal with an ID that belongs to a different message.
package identity
