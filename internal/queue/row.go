package queue

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// Row is a row that this process has leased. The source sets the exported fields, which do not change afterward.
type Row struct {
	Lease    Lease
	Envelope Envelope
	Until    time.Time // when the claim's lease expires, on the database's clock
	Bytes    int64     // the size of the payload and the metadata
	Fault    error     // why the row could not be decoded, or nil; such a row is never delivered

	Attempt      int // the number of claims, including this one
	Rejections   int // the number of earlier rejections
	Unclassified int // how many of those had a policy with [RetryPolicy.Unclassified]

	Inbox storage.InboxColumns // zero in the outbox

	// The remaining fields are guarded by the engine's lock.

	dueAt            time.Time // when the row became due, on the local clock
	leaseUntil       time.Time // the earliest time at which the lease can expire, on the local clock
	completedAtClaim int64     // the engine's count of completed rows; see [Engine.CompletedSinceClaim]

	deliveringSince time.Time // zero unless the row is being delivered
	lane            []*Row    // this row and those that wait behind it; nil until its delivery begins
	doNotDeliver    bool      // completed, failed, released, lost, or blocked by a failed row
	withdrawn       bool      // by [Engine.Withdraw]; it must not be released again
	awaited         bool      // the delivery continues, although its result was [Await]
	late            bool      // a row of its lane was awaited for longer than [lateAfter]
}

// DeliveringSince returns when the row's delivery began. Only that delivery may call it.
func (row *Row) DeliveringSince() time.Time { return row.deliveringSince }

// isQueued reports whether the row is still waiting for its delivery.
func (row *Row) isQueued() bool { return !row.doNotDeliver && row.deliveringSince.IsZero() }

// isDelivering reports whether a delivery of the row is in progress.
func (row *Row) isDelivering() bool { return !row.deliveringSince.IsZero() }

// isInCall reports whether the destination's call for the row is in progress.
func (row *Row) isInCall() bool { return row.isDelivering() && !row.awaited }

// wasTried reports whether a delivery of the row has begun under this lease.
func (row *Row) wasTried() bool { return row.lane != nil }
