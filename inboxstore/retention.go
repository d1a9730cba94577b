package inboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
)

// Retention specifies how long [Store.Purge] keeps rows, measured by the database's clock. A zero
// or negative duration keeps the rows indefinitely, so the zero value keeps all messages.
type Retention struct {
	// Processed is how long the inbox row of a processed message is kept. Duplicates are detected
	// only during this period. It must exceed the longest delay after which a message can arrive
	// again, for example through a broker's redelivery, a replay from a dead-letter queue, or a
	// consumer that was offline.
	Processed time.Duration
	// Stored is how long an accepted message and its payload are kept after the message is
	// processed or canceled. An accepted message that is unfinished is never purged.
	Stored time.Duration
	// Dead is how long dead messages are kept.
	Dead time.Duration
	// Failures is how long a message's failure count is kept after its last failure. If it is zero,
	// Dead applies. Set it to purge the counts while dead messages are kept indefinitely. A count
	// does not expire before Processed has passed.
	Failures time.Duration

	//lint:ignore U1000 package backend reaches the field through its promoted methods
	deadScope
}

// deadScope holds the consumers to which [Retention.Dead] applies. Only a router sets it, so that it does not delete
// the dead messages of another service.
type deadScope = backend.Handle[*purge.Scope]

// Purge deletes rows that are older than their retention, and returns the total number deleted. It
// deletes at most limit rows of each kind (inbox rows, failure counts, and processed, canceled and
// dead messages), each kind in a separate transaction. Call it repeatedly until it returns less
// than limit.
//
// Each of these calls continues where the previous one ended, so use the same Store for all of them.
// The last call also deletes the rows that earlier calls had to skip.
//
// A canceled or erased message loses its content after [Retention.Stored], which counts as a
// deleted row. It is reported as canceled or erased until its inbox row is deleted.
//
// Purge also deletes activity counts after 7 days, and the errors of failed attempts after the
// retention of dead messages, or after 30 days if that is indefinite. The result omits these rows.
//
// Purge also computes the digests that the dead and retrying messages of earlier releases lack.
//
// Purge applies keep to every consumer in the tables. Unlike a router, it does not consider the retentions that
// other services have registered.
//
// Several processes can purge concurrently; each skips the rows that another has locked.
//
// The inbox row of a processed message is kept beyond its retention while a dead or retrying
// message has the same idempotency key. A later replay or retry of that message is then still
// skipped as a duplicate.
func (s *Store) Purge(ctx context.Context, keep Retention, limit int) (int64, error) {
	if err := s.Validate(); err != nil {
		return 0, err
	}

	periods := purge.Retention{
		Processed: keep.Processed,
		Stored:    keep.Stored,
		Dead:      keep.Dead,
		Failures:  keep.Failures,
		DeadScope: backend.Of(keep),
	}
	return s.retention.Purge(ctx, periods, limit)
}
