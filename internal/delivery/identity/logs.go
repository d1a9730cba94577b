package identity

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

// LogFailedAfterCommit is logged for each such delivery.
//
// Effect: The message becomes a dead letter.
var LogFailedAfterCommit = logline.Risk{
	Event:   "middleware_failed_after_commit",
	Message: "WARNING: a middleware failed after the commit",
	Detail:  "The handler's writes are committed, but the middleware's remaining work is not done. The message is stored as a dead letter, whose replay runs the middlewares and skips the handler.",
	Remedy:  "Replay the message once the cause is fixed. Then move that work into the handler or the outbox. If the work is optional, add this event to AcceptWarnings, so that the message is only acked.",
}

// LogKeyProvisional is logged once per consumer, when a stored message has a tenant or idempotency key that may depend on
// a middleware.
var LogKeyProvisional = logline.Info{
	Event:   "idempotency_key_provisional",
	Message: "WARNING: Cancel and Erase can miss waiting messages",
	Detail:  "IdempotencyKey reads the context or a middleware's result, so a paused or blocked message gets its tenant and key only when it runs. Until then, erasing its tenant can miss it, and canceling it does not cover a duplicate with another ID. If a middleware rejects such a duplicate, the dead hook can run for a processed message.",
	Remedy:  "Compute the tenant and the key from the delivered message. If its payload is encrypted, decrypt it in IdempotencyKey.",
}

// LogIDAmbiguous is logged once per consumer.
//
// Effect: The record becomes a dead letter. Correct MessageID, and replay it.
var LogIDAmbiguous = logline.Caution{
	Event:   "kafka_id_ambiguous",
	Message: "WARNING: MessageID depends on a derived UUID",
	Detail:  "A record has no Watermill ID. MessageID returns different IDs for the UUID that package kafka derives and for the empty UUID of watermill-kafka, so a duplicate can be handled twice after a switch.",
	Remedy:  "If the events have IDs, do not read their UUID in MessageID. Otherwise return an empty ID for an empty UUID.",
}

// LogCompensatedSkipped is logged for each duplicate. The field "seq" is the row number of the dead letter.
var LogCompensatedSkipped = logline.Info{
	Event:   "duplicate_of_dead_skipped",
	Message: "Skipped duplicate of a dead message",
	Detail:  "A message with this ID or idempotency key is dead, and its dead hook has committed or its leased handler has succeeded. Its duplicates are skipped while its dead letter exists.",
	Remedy:  "To run the message nevertheless, replay the dead letter by its row number.",
}

// LogIDReused is logged once per consumer.
//
// Effect: The unhandled message becomes a dead letter.
var LogIDReused = logline.Risk{
	Event:   "message_id_reused",
	Message: "WARNING: one message ID has different payloads",
	Detail:  "The inbox handles only one message per ID. A later message with another payload, name, tenant or idempotency key does not run.",
	Remedy:  "Give each message a unique UUID in the producer, or set SubscriberConfig.MessageID to a function that returns a unique ID. If these messages are duplicates, as when a producer encodes each retry again, set SubscriberConfig.IdempotencyKey.",
}
