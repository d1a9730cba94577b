// Package rewriting supports middlewares that change message IDs or split messages. It is frozen: keep its
// tests passing, and add no rule.
//
// A [Watcher] looks for such middlewares in each delivery of a handler that has middlewares. [Strategy] replaces
// [identity.Plain] once it finds one, or if the application sets ProbeMiddlewares.
//
// # Probes
//
// A probe runs the application's middlewares without the handler, to find the identity under which a message is
// stored. The middlewares see a success, which Watermill's CircuitBreaker also counts. A probe precedes the storing of
// a paused or blocked message, and follows a failure, unless Strict has rejected the delivery for its changed ID.
//
// A message that has missed its ack deadline is stored, and the broker also redelivers it. The middlewares run to
// identify that redelivery if it has new metadata, or in any case if they change IDs. In place of the handler's result,
// they get the first delivery's error again, with a canceled context. If the middlewares fail or time out before that
// point, a redelivery with the same delivered ID, key and payload counts as the stored message. If the middlewares
// change IDs, its metadata must be equal too.
//
// # Parts
//
// A middleware can split a message by calling the next handler once per part. A run ends at its first
// failure, so a processed ID does not prove that the whole message is processed. Any ID that a middleware has changed
// may belong to a part. The ID with which the message was delivered is treated as a part's only if the store has
// recorded that the consumer gives that ID to a part. For any other consumer, a failed delivery with a processed ID is
// a duplicate, and must be acked.
//
// A part with the ID of a stored message finishes that message's row. A separate row, the remainder, then
// keeps the other parts.
package rewriting
