// Package identity decides which message a delivery is.
//
// The identity of a message is its consumer, ID, tenant and idempotency key, as the inbox stage
// computes them after the application's middlewares. Deliveries with the same consumer and ID are
// one message, whatever their metadata. The inbox stores a message as it entered, under that
// identity. If the message must be stored before its handler runs, a [Probe] finds the identity; see
// [Record.NeedsProbe].
//
// The identity is provisional if the message has never reached the inbox stage. Such a message is
// stored under the ID with which it was delivered.
//
// A row has an ID of the form "ID#DIGEST" only where sharing the row of ID could lose a message:
//
//   - A middleware splits the message into several, so no single ID stands for it.
//   - [Compare] finds that the row of ID must not be replaced.
//
// The header of such a row names its message; see [OfRow].
package identity
