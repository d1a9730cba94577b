// Package identity decides which message a delivery is.
//
// The identity of a message is its consumer, ID, tenant and idempotency key, as the inbox stage
// computes them after the application's middlewares. Deliveries with the same consumer and ID are
// one message, whatever their metadata. The inbox stores a message as it entered, under that
// identity. If the message must be stored before its handler runs, a [Probe] finds the identity; see
// [Record.NeedsProbe].
//
// A paused or blocked message is also probed if the inbox already knows its ID. No probe follows a
// delivery that Strict has rejected for its changed ID. A probe counts as a success in Watermill's
// CircuitBreaker.
//
// After an ack timeout, the middlewares also identify a redelivery that has new metadata, or any
// redelivery if they change IDs. They then get the same error again, with a canceled context. If
// they fail or time out first, a message with the same delivered ID, key and payload counts as the
// stored message. If they change IDs, its metadata must be equal too.
//
// The identity is provisional if the message has never reached the inbox stage. Such a message is
// stored under the ID with which it was delivered.
//
// A row has an ID of the form "ID#DIGEST" only where sharing the row of ID could lose a message:
//
//   - A middleware splits the message into several, so no single ID stands for it.
//   - [Compare] finds that the row of ID must not be replaced. Either an identity is provisional and a
//     middleware might tell the two messages apart, or the payload differs from that of a stored
//     message that has not run yet.
//
// The header of such a row names its message; see [OfRow].
package identity
