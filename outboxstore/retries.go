package outboxstore

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
)

// sqlRetries records rejections, after which a row is retried or dead.
type sqlRetries struct {
	queue   *sqlQueue
	history *activity.History // stores the error texts for [Store.Attempts]; nil in an inbox queue
}

// MaxErrorLength is the length, in bytes, at which a row's stored error text is truncated.
const MaxErrorLength = 2048

// reject runs the statement "reject", which counts a rejection for each row that still has its lease, stores the error,
// and schedules the retry or makes the row dead. The same transaction adds the errors to the history.
func (r *sqlRetries) reject(ctx context.Context, rejections []storage.Rejection) (changed int, err error) {
	change := leaseChange{op: "reject", statement: "reject", afterUpdate: r.recordInHistory}
	return r.queue.updateLeasedRows(ctx, change, wireRejections(rejections))
}

// wireRejections converts rejections to the argument of the reject statement.
func wireRejections(rejections []storage.Rejection) []wireLease {
	list := make([]wireLease, len(rejections))
	for i, r := range rejections {
		list[i] = wireLease{
			Seq:        r.Lease.Seq,
			LeaseToken: r.Lease.Receipt,
			Delay:      max(0, r.Delay.Microseconds()),
			Error:      inbox.Clean(r.Error, MaxErrorLength),
			Allowed:    max(1, r.Allowed),
			Held:       r.Hold,
		}

		if r.Unclassified {
			list[i].Unclassified = 1
		}
		if list[i].Error == "" {
			list[i].Error = "rejected" // a dead row must have a nonempty error
		}
	}

	return list
}

// recordInHistory adds the errors of the rejected rows to the history that [Store.Attempts] returns.
func (r *sqlRetries) recordInHistory(ctx context.Context, rejected []int64) error {
	if r.history == nil || len(rejected) == 0 {
		return nil
	}
	return r.history.RecordRejections(ctx, rejected)
}

// Attempts returns the errors of a message's last 10 rejections, newest first. They are kept after
// the message is requeued, published or discarded, until [Store.Purge] deletes them.
func (s *Store) Attempts(ctx context.Context, topic, messageID string) ([]inbox.Attempt, error) {
	if err := s.validateOutbox(); err != nil {
		return nil, err
	}

	// The history serves both boxes, so it takes the word, "topic" or "consumer", by which its validation errors refer
	// to the next argument.
	attempts, err := s.retries.history.Attempts(ctx, "topic", topic, messageID)
	return attempts, wrap("read attempts", err)
}
