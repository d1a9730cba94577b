// Package rewriting supports middlewares that change message IDs or split messages. It is frozen: keep its
// tests passing, and add no rule.
//
// A [Watcher] looks for such middlewares in each delivery of a handler that has middlewares. [Strategy] replaces
// [identity.Plain] once it finds one, or if the application sets ProbeMiddlewares.
//
// # Probes
//
// A probe runs the application's middlewares without the handler, to find the identity under which a message is
// stored. They see a success, also in Watermill's CircuitBreaker. A probe precedes the storing of a paused or
// blocked message, and follows a failure. No probe follows a delivery that Strict has rejected for its changed ID.
//
// After an ack timeout, the middlewares also identify a redelivery that has new metadata, or any
// redelivery if they change IDs. They then get the same error again, with a canceled context. If
// they fail or time out first, a message with the same delivered ID, key and payload counts as the
// stored message. If they change IDs, its metadata must be equal too.
//
// # Parts
//
// A middleware can split a message by calling the next handler once per part. A run ends at its first
// failure, so a processed ID does not prove that the whole message is processed. That applies to any
// ID that a middleware has changed. It applies to a delivered ID only if the consumer is known to give
// that ID to a part, because the failed duplicates of all other consumers must be acked. A mark in the
// store records that knowledge.
//
// A part with the ID of a stored message finishes that message's row. A separate row, the remainder, then
// keeps the other parts.
package rewriting
