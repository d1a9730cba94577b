package delivery

import (
	"context"
	"reflect"

	"github.com/ThreeDotsLabs/watermill/message"
)

// pass is one pass of a delivery through the application's middlewares.
type pass struct {
	ctx       context.Context
	msg       *message.Message
	requested bool
	failed    bool // the inbox layer has returned an error
	budget    Budget
}

// Budget counts the reruns of a try, so that their limits hold across passes.
type Budget struct {
	// Conflicts counts deadlocks, serialization failures and lock timeouts.
	Conflicts int
	// Outages counts waits for the database, and Lost counts transactions that were lost while it was available.
	Outages, Lost int
	// Seat is set after the rollback of a shared transaction. It reserves the position of the message in the next one.
	Seat any
}

// StartPass records msg as it enters the application's middlewares, and resets the outcome.
func (d *Delivery) StartPass(msg *message.Message, spent Budget) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pass, d.outcome, d.cause = pass{ctx: msg.Context(), msg: msg, budget: spent}, Unknown, nil
}

// Arrive records that the message has reached the inbox layer. A middleware with its own retries gets there repeatedly.
func (d *Delivery) Arrive() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pass.requested, d.outcome, d.cause = false, Unknown, nil
}

// Leave records the result of the inbox layer.
func (d *Delivery) Leave(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.pass.failed = err != nil; err != nil {
		d.outcome, d.cause = Failed, err
	} else if d.outcome != Duplicate {
		d.outcome = Handled
	}
}

// FailedInside reports whether the last pass failed in the inbox layer or the handler, rather than in a middleware.
func (d *Delivery) FailedInside() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.pass.failed
}

// RequestPass is called before a handler is rerun after a rollback. If a middleware has replaced the message or its context,
// they can hold state from the first run. RequestPass then requests a fresh pass and returns true.
func (d *Delivery) RequestPass(ctx context.Context, msg *message.Message, spent Budget) bool {
	if d == nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.pass.msg == nil || d.pass.msg == msg && reflect.ValueOf(ctx).Comparable() && d.pass.ctx == ctx {
		return false
	}
	d.pass.requested, d.pass.budget = true, spent
	return true
}

// Pass returns the budget spent so far, and whether a fresh pass is requested.
func (d *Delivery) Pass() (spent Budget, requested bool) {
	if d == nil {
		return Budget{}, false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.pass.budget, d.pass.requested
}
