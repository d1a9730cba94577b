package inboxstore

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/forget"
)

// ErrConsumerRunning is returned by [Store.ForgetProcessed] if the consumer may be handling messages.
// Pause the consumer and try again.
var ErrConsumerRunning = forget.ErrConsumerRunning

// ForgetProcessed deletes the deduplication records of a consumer's processed messages, so that the
// consumer handles them again when they are redelivered. Use it to rebuild a projection: stop the
// consumer, call ForgetProcessed, rewind the broker, and then empty the projection. Kafka rejects the
// rewind if the consumer is only paused. Rebuild only a consumer that publishes no messages and has no
// dead hook: it would publish again, and a failure would run the hook of a message that had succeeded.
//
// Before the consumer starts again, check that all counts of [Store.Stored] are zero. The rebuild can skip
// a dead message, and any other stored message can run before older ones. If the broker will redeliver
// them, delete them with [Store.GiveUpAll] and then [Store.DiscardAllDead]. Do not cancel them. The broker
// does not redeliver messages that Accept stored.
//
// It returns the number of forgotten messages, also with an error. It works in chunks, each in its own
// transaction, so ctx must not carry one. If progress is not nil, it receives the running total after
// each chunk. After an error, call ForgetProcessed again before you rewind the broker.
//
// A processed message loses its ID, its idempotency key, its failure count and its stored copies.
// Other messages are not changed:
//   - Canceled and erased messages are still skipped. Releases before row format 4 did not mark a processed
//     message as erased unless it was stored, so repeat their erasures first.
//   - Pending, retrying and dead messages stay stored. A dead hook that has committed does not run again.
//   - A discarded message has no record, so its redelivery is handled.
//
// ForgetProcessed also deletes the consumer's registration, so the retention of a retired consumer no longer
// delays the purge. A router that runs the consumer registers it again.
//
// ForgetProcessed returns [ErrConsumerRunning] if the consumer is live and not paused, and checks that
// before each chunk. A consumer is live while a router with this store runs it, and for 25 seconds
// after the heartbeat of any other router.
// ForgetProcessed also returns that error during a pause with an end.
//
// ForgetProcessed waits until a pause is 5 seconds old, and then for the transactions of running
// handlers. On PostgreSQL, that includes the handlers of other consumers. It returns [inbox.ErrInFlight]
// if that wait times out, or if a message of the consumer is leased.
//
// A consumer that has gained or lost a service prefix may also skip the messages that it processed
// under its former name. That name may belong to another service, so its records are not deleted.
// If any remain, ForgetProcessed finishes its work and returns an error that names the former consumer.
// The database does not record NewService in the router's Config. If that is set, the error needs no action.
func (s *Store) ForgetProcessed(ctx context.Context, consumer string, progress func(forgotten int64)) (int64, error) {
	if err := validateStoreAndConsumer(s.Validate(), consumer); err != nil {
		return 0, err
	}
	return s.forgetter.Forget(ctx, consumer, progress)
}
