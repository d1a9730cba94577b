// Package identity decides which message a delivery is.
//
// The identity of a message is its consumer, ID, tenant and idempotency key, as the inbox stage
// computes them after the application's middlewares. Deliveries with the same consumer and ID are
// one message, whatever their metadata.
//
// The inbox stores a message as it was before the application's middlewares. A [Strategy] chooses the ID of its row.
// [Plain] is the default, and package rewriting has the strategy for middlewares that change IDs or split messages.
//
// The identity is provisional if the message has never reached the inbox stage. Such a message is
// stored under the ID and key with which it was delivered. If the handler has no middlewares, that ID and key are
// final.
//
// A row has an ID of the form "ID#DIGEST" only where sharing the row of ID could lose a message:
//
//   - An identity is provisional, and a middleware might tell the two messages apart; see [Compare].
//   - The payload differs from that of a stored message that has not run yet.
//   - A middleware splits the message into several, so no single ID stands for it.
//
// The header of such a row names its message; see [MessageIDOfRow].
//
// Start with key.go, which computes the key at the inbox stage, and record.go, which describes a delivery for the
// store. strategy.go and row.go choose the row of a failed or waiting message. origin.go and key_stored.go let a
// retry from that row keep its key. reuse.go and reused_id.go deal with an ID that arrives with different payloads.
package identity
