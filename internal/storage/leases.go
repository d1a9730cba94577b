package storage

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Lease has the fields of outboxstore.Lease, which this package cannot import. It is an alias of an unnamed type, so
// that each can be assigned to the other.
type Lease = struct {
	Seq     int64
	Receipt string
}

// Rejection describes a failed publish, or the nack of a stored message.
type Rejection struct {
	Lease Lease
	// Error is the reason for the rejection. See [Rejection.StoredError].
	Error string
	// Delay is the time until the row is due again.
	Delay time.Duration
	// Allowed is the number of rejections at which the row becomes dead. Values below 1 are treated
	// as 1.
	Allowed int
	// Hold keeps the row leased until the lease expires, unless this rejection makes the row dead.
	// The forwarder sets it after a publisher panic, so that the row does not immediately crash
	// another process too.
	Hold bool
	// Unclassified is true if the publisher did not say that the message was at fault, so the cause may be an outage.
	// The store counts such rejections separately, so that the forwarder can exempt them from its default limit of 5
	// rejections per row.
	Unclassified bool
	// Rewind is for a queue that treats a rejection as a release.
	Rewind Rewind
}

// StoredError returns Error as a row stores it: as valid UTF-8, and truncated.
func (r Rejection) StoredError() string {
	const maxBytes = 2048 // documented as outboxstore.MaxErrorLength

	// A dead row must have a nonempty error.
	return cmp.Or(inbox.Clean(r.Error, maxBytes), "rejected")
}

// ReleaseOptions are the fields of an outboxstore.Release that only the library sets.
type ReleaseOptions struct {
	// UndoAttempt undoes the attempt that the claim has counted when it leased the row. An outbox cancels only a row
	// without attempts, so the forwarder sets it for rows that it never passed to the publisher.
	UndoAttempt bool
	Rewind      Rewind
}

// Rewind says how far a store's cursors must move back, so that the next claim finds a released row again. The zero
// value makes the next claim search all rows.
type Rewind struct {
	// Filter selects the topics of the forwarder. Only the cursors that overlap them move.
	Filter TopicFilter
	// Due and Seq are the row's due time, in microseconds, and its sequence number.
	Due, Seq int64
}

// Union returns the Rewind that covers the rows of both r and other.
func (r Rewind) Union(other Rewind) Rewind {
	if r.Filter != other.Filter {
		r.Filter = TopicFilter{} // all topics
	}

	r.Due = min(r.Due, other.Due)
	r.Seq = min(r.Seq, other.Seq)
	return r
}

// ErrShutdownDeadline is the cause with which a forwarder cancels its writes when its shutdown has taken too long.
var ErrShutdownDeadline = errors.New("the database did not respond before the forwarder's shutdown deadline")

// ForResults returns the context in which a store writes the results of leased rows. It outlasts the cancellation of ctx,
// because a message whose publication is not recorded is published again, and a lease that is not released blocks its row
// until it expires. It ends after timeout, or when ctx is canceled with [ErrShutdownDeadline].
func ForResults(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	writeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	stopFollowing := context.AfterFunc(ctx, func() {
		if PastShutdownDeadline(ctx) {
			cancel()
		}
	})

	return writeCtx, func() {
		stopFollowing()
		cancel()
	}
}

// PastShutdownDeadline reports whether ctx was canceled with [ErrShutdownDeadline].
func PastShutdownDeadline(ctx context.Context) bool {
	return errors.Is(context.Cause(ctx), ErrShutdownDeadline)
}
