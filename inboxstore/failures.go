package inboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/operator"
)

// MaxErrorLength is the length, in bytes, to which an error text is truncated before it is stored
// with a message.
const MaxErrorLength = 2048

// Failing describes a retrying message: it has failed deliveries and is neither processed nor dead.
type Failing struct {
	Consumer, MessageID, Topic string
	// Attempts is the number of failed deliveries.
	Attempts int
	// LastError is the error of the last failed delivery.
	LastError string
	// FirstFailedAt and LastFailedAt are the times of the first and last failure, by the database's
	// clock. The end of a pause moves FirstFailedAt forward by the length of the pause, at most to
	// LastFailedAt.
	FirstFailedAt, LastFailedAt time.Time
}

// Failing lists retrying messages, most recent failure first. Unlike [Store.ListWaiting], it
// includes messages that are retried through the broker's redelivery. [DeadFilter.After] is
// ignored, and [DeadFilter.Tenant] must be empty.
func (s *Store) Failing(ctx context.Context, filter DeadFilter) (found []Failing, err error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}

	rows, err := s.operator.Failing(ctx, operator.Filter(filter))
	return convertAll(rows, func(row operator.Failing) Failing { return Failing(row) }), err
}

// Attempts returns the errors of a message's last 10 failed deliveries, newest first. They are kept
// after the message is replayed, processed or discarded, until [Store.Purge] deletes them.
//
// Each error is truncated at 2 KiB. It is retained for [Retention.Dead], or for 30 days if dead
// messages are kept indefinitely.
func (s *Store) Attempts(ctx context.Context, consumer, messageID string) ([]inbox.Attempt, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}

	attempts, err := s.failures.Attempts(ctx, consumer, messageID)
	return attempts, inboxtx.Wrap("read attempts", err)
}

// FailureGroups groups dead and retrying messages by consumer and by similar errors. To list,
// replay or discard the messages of a group, use its consumer and [DeadFilter.Group].
//
// It examines the most recent [outboxstore.FailuresRead] dead messages and as many retrying
// messages. If the filter has a consumer, topic or error text to search for, the limit is
// [outboxstore.FailuresSearched] instead. The filter's After and Limit fields are ignored, and its
// Tenant must be empty.
func (s *Store) FailureGroups(ctx context.Context, filter DeadFilter) (found inbox.Failures, err error) {
	if err := s.Validate(); err != nil {
		return found, err
	}

	return s.operator.FailureGroups(ctx, operator.Filter(filter))
}
