package attempts

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
)

// This file stores the messages that become dead immediately and without the dead hook, because the program cannot
// handle them safely. The methods return the error of the delivery, where nil acks it.

// afterHalt stores the message of a halted delivery as dead.
func (e *executor) afterHalt(halt *delivery.Halt, hasAdvanceCount bool) error {
	if halt.Reason == delivery.Succeeded {
		return e.burySucceeded(halt, hasAdvanceCount)
	}
	if halt.Reason == delivery.IDReused {
		return e.buryConflict(halt)
	}

	return e.buryUnlessCanceled(func(state inbox.State) error {
		if halt.Reason == delivery.CommittedAndFailed {
			return e.buryPartlyProcessed(failedAfterCommit, halt.Err)
		}
		return e.buryChangedID(halt.Err, state)
	})
}

// burySucceeded stores a message as dead whose leased handler has succeeded. A redelivery would repeat the remote call,
// so only a shutdown ends the wait for the database.
func (e *executor) burySucceeded(halt *delivery.Halt, hasAdvanceCount bool) error {
	d := e.record.Delivery
	d.Conclude(delivery.Failed, halt.Err)

	// A redelivery after an ack timeout waits until the message is dead, and is then skipped.
	e.ackDeadline.setStoringFailure(true)
	defer e.ackDeadline.setStoringFailure(false)

	// The write releases the lease only if it makes the message dead. A remaining lease would hide a dead letter.
	if halt.ReleaseLease != nil {
		defer halt.ReleaseLease()
	}

	r := e.record.ForFailure(e.ctx)
	r.Details.Lease = halt.Lease
	f := e.newFailure(uncommittedSuccess, halt.Err, hasAdvanceCount)

	var res writtenFailure
	var leaseLost error
	err := failure.RetryLookup(d.UntilShutdown(), e.policy.Ending, e.logUnavailable, func() (err error) {
		res, err = e.writer.storeFailure(r, f)
		f.alreadyCounted = f.alreadyCounted || res.alreadyCounted // the write can fail after its count has committed

		if errors.Is(err, inbox.ErrInFlight) && !errors.Is(err, delivery.ErrRowLocked) {
			leaseLost = err // another delivery has the message
			return nil
		}
		return err
	})
	if err := cmp.Or(err, leaseLost); err != nil {
		return err
	}

	return e.applyDisposition(res)
}

// buryConflict stores the message of a delivery that was halted because a different message has its ID.
func (e *executor) buryConflict(halt *delivery.Halt) error {
	// A middleware can pass on several parts of a message under one ID, each with another idempotency key.
	if e.record.Delivery.Verdict().EverSucceeded {
		return e.buryUnlessCanceled(func(inbox.State) error { return e.buryPartlyProcessed(reusedID, halt.Err) })
	}
	return e.writer.buryConflict(halt.Key, halt.Err)
}

// buryUnlessCanceled calls bury with the final state of the message's ID. A canceled or erased message is acked
// instead: it must not run, and a row with a generated ID would store its payload again.
func (e *executor) buryUnlessCanceled(bury func(inbox.State) error) error {
	state, err := e.awaitFinalState(e.record.Key)
	if err != nil {
		return err
	}
	if state != inbox.StateCanceled {
		return bury(state)
	}

	// The cancellation does not cover a different message with that ID.
	ctx, cancel := e.storeContext()
	defer cancel()

	first, _ := e.findOriginalByID(ctx, e.record)
	return e.writer.skip(e.record.KeyToCompare(), first)
}

// buryChangedID stores a message whose ID a middleware has changed as dead. state is that of its delivered ID.
func (e *executor) buryChangedID(cause error, state inbox.State) error {
	// A middleware that splits a message can give a part the message's own ID. That part may have committed in this
	// delivery. An earlier commit matters only for a stored message, whose row the processed ID would hide.
	d := e.record.Delivery
	rowIsProcessed := d.Stored != nil && state == inbox.StateHandled
	if d.Verdict().EverSucceeded || rowIsProcessed {
		return e.buryPartlyProcessed(changedID, cause)
	}

	f := e.newFailure(changedID, cause, noAdvanceCount)
	f.hasInvalidID = !e.hasValidID()
	r := e.record.ForChangedID(e.ctx)
	if d.Stored != nil && !e.record.KeepsRow() {
		return e.buryInOtherRow(r, f)
	}

	return e.resolveFailure(r, f)
}

// buryPartlyProcessed stores a message of which only a part may have committed as dead, in a "reused-" row.
func (e *executor) buryPartlyProcessed(kind failureKind, cause error) error {
	cause = fmt.Errorf("a part of this message may already have been processed, and a replay would repeat it: %w", cause)
	return e.buryInOtherRow(e.record.ForPartlyProcessed(), e.newFailure(kind, cause, noAdvanceCount))
}

// buryInOtherRow stores the message as dead in the row r, which has a generated ID.
//
// The message's own ID may be processed, so a redelivery could be skipped, and a stored message may not be delivered
// again at all. buryInOtherRow therefore repeats a failed write until the delivery ends.
func (e *executor) buryInOtherRow(r identity.Record, f failedDelivery) error {
	err := e.retryUntilAvailable(func() error { return e.resolveFailure(r, f) })
	if err != nil {
		return err
	}

	// The delivery's outcome is now a failure, for which the inbox subscriber would mark the delivered row as dead too.
	// It finishes the row of a duplicate instead.
	if d := e.record.Delivery; d.Stored != nil {
		d.Conclude(delivery.Duplicate, nil)
	}

	return nil
}
