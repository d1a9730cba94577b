package queue

import (
	"context"
	"time"
)

// A Destination takes the messages of an engine. It must be safe for concurrent use.
type Destination interface {
	// Deliver passes on a row's message, and waits until it knows what must become of the row. It must not change the
	// row or its message. No transaction is open during the call.
	//
	// ctx is canceled when the graceful shutdown times out. The destination applies [Config.Timeout] itself.
	Deliver(ctx context.Context, row *Row) Result

	// RetryPolicy returns the policy that applies if the row is rejected, or if its delivery panics.
	RetryPolicy(row *Row) RetryPolicy
}

// A Grouper is a destination that can take several rows in one call. The rows have one topic and no ordering key.
type Grouper interface {
	// CanGroup reports whether the row may share a call with other rows.
	CanGroup(row *Row) bool

	// DeliverGroup is like [Destination.Deliver]. It returns one result per row, in the same order.
	DeliverGroup(ctx context.Context, rows []*Row) []Result
}

// Result says what must become of a row after its delivery. Unless the row is completed, the later rows of its lane
// are not delivered, so that they cannot overtake it.
type Result struct {
	Action Action
	Err    error         // for Reject: why the delivery failed
	Delay  time.Duration // for GiveBack; see [Release]
	Reason string        // for GiveBack; see [Release]

	// Wait is for Await. It returns Complete or GiveBack, and must return when ctx is canceled.
	Wait func(ctx context.Context) Result
}

// Action is the kind of a [Result].
type Action int

// The zero value gives a row back, which cannot lose a message.
const (
	// GiveBack releases the row without counting a failure.
	GiveBack Action = iota

	// Complete finishes the row.
	Complete

	// Reject counts a failure. The row is retried after a backoff, or becomes dead; see [RetryPolicy].
	Reject

	// Hold leaves the row leased, because the destination cannot tell yet whether the failure counts. Its [Supervisor]
	// must later call [Engine.RejectHeld] or [Engine.ReleaseHeld].
	Hold

	// Await leaves the row leased until [Result.Wait] returns its result. [Config.Timeout] does not limit that wait.
	// Only [Destination.Deliver] may return Await, and only to [Engine.Run].
	Await
)

// Completed returns the result that finishes a row.
func Completed() Result { return Result{Action: Complete} }

// Awaited returns the result that leaves the decision about a row to wait.
func Awaited(wait func(context.Context) Result) Result { return Result{Action: Await, Wait: wait} }

// Released returns the result that gives a row back at once, without counting a failure.
func Released() Result { return Result{Action: GiveBack} }

// Rejected returns the result that counts err as a failure of a row.
func Rejected(err error) Result { return Result{Action: Reject, Err: err} }

// RetryPolicy is the backoff and the limit of a rejected row.
type RetryPolicy struct {
	MinDelay, MaxDelay time.Duration
	MaxRejections      int // the row's rejection count at which it becomes dead

	ExemptRejections int  // earlier rejections that do not advance the backoff; MaxRejections includes them
	Unclassified     bool // the store also adds the rejection to [Row.Unclassified]
}
