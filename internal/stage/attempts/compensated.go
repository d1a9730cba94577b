package attempts

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file skips the duplicates of a compensated message: one whose dead hook has committed, and whose dead letter
// still exists. The dead letter of a leased handler's success counts as one too. A duplicate is recognized at one of four points:
//
//   - An exact copy from a broker is looked up before the application's middlewares, if there are any.
//   - The store reports it to the inbox stage, after that stage has waited for any transaction that runs the hook.
//   - The store returns [identity.ErrCompensated] for a duplicate that would be stored as waiting, retrying or dead.
//   - An accepted message already has its inbox row, so it is looked up before it runs.

// skippingCompensated wraps next, the stages after [Stage], for a handler that has a dead hook or is leased. It
// skips the duplicates of compensated messages.
func (e *executor) skippingCompensated(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		d := e.record.Delivery
		d.SetSkippedAsCompensated(false)

		skipped, err := e.skipBeforeMiddlewares()
		if err != nil {
			return nil, err
		}
		if skipped {
			return nil, nil
		}

		produced, err := next(msg)

		// The message is a duplicate, whatever the application's middlewares have made of the skip.
		if d.SkippedAsCompensated() && d.Halted() == nil {
			d.Conclude(delivery.Duplicate, nil)
			return nil, nil
		}
		return produced, err
	}
}

// skipBeforeMiddlewares skips the duplicates of compensated messages that can be recognized before the application's
// middlewares have provided a key.
func (e *executor) skipBeforeMiddlewares() (skipped bool, err error) {
	if isAccepted := e.record.Key.Claim != nil; isAccepted {
		return e.skipAcceptedIfCompensated()
	}
	if e.skipsCopiesEarly && e.record.Delivery.Stored == nil && e.hasValidID() {
		return e.skipCopyIfCompensated(), nil
	}
	return false, nil
}

// skipCopyIfCompensated skips an exact copy of a compensated message, and reports whether it did. If the inbox stage
// skipped it, the middlewares would receive an error, which they might retry, publish or count as a failure.
func (e *executor) skipCopyIfCompensated() bool {
	key := e.record.Key

	// The idempotency key may be provisional, so the lookup uses only the ID. An error is left to the inbox stage, which
	// repeats the lookup in its transaction.
	byID := inbox.Key{Consumer: key.Consumer, MessageID: key.MessageID, Digest: key.Digest}
	dead, err := e.protocol.FindCompensated(uow.Detach(e.ctx), byID)
	if err != nil || dead == nil {
		return false
	}

	hasSameKey := key.Tenant == dead.Key.Tenant && key.IdempotencyKey == dead.Key.IdempotencyKey
	if !hasSameKey || dead.ConflictsWith(key) {
		return false
	}

	e.record.Delivery.SetSkippedAsCompensated(true)
	inboxkey.ReportSkipped(e.msg, e.metrics, key, dead.AsFirst(), e.cfg.Logger)
	return true
}

// skipAcceptedIfCompensated skips an accepted message that duplicates a compensated one. Accept itself skips only a
// duplicate that has the same ID.
func (e *executor) skipAcceptedIfCompensated() (skipped bool, err error) {
	key := e.record.Key
	first, err := e.findCompensated(e.record)
	if err != nil {
		return false, err
	}
	if first.DeadSeq == 0 {
		return false, nil
	}

	if err := e.reportDuplicate(key, first); err != nil {
		return false, err
	}

	// This outcome makes the subscriber delete the message's inbox row, which would prevent a replay of the dead letter.
	e.record.Delivery.Conclude(delivery.Filtered, nil)
	return true, nil
}

// skipIfCompensated skips r if a compensated message has its ID or idempotency key, and reports whether the delivery
// can then be acked.
func (w storeWriter) skipIfCompensated(r identity.Record) (skipped bool, err error) {
	first, err := w.findCompensated(r)
	if err != nil {
		return false, err
	}
	if first.DeadSeq == 0 {
		return false, nil
	}

	err = w.skip(r.KeyToCompare(), first)
	return err == nil, err
}

// findCompensated returns the compensated message that has the ID or the confirmed idempotency key of r, or the zero
// value. It waits out an unavailable database.
func (j *job) findCompensated(r identity.Record) (first delivery.First, _ error) {
	var dead *identity.Compensated
	err := j.retryUntilAvailable(func() (err error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(j.ctx)), failure.WriteTimeout)
		defer cancel()

		dead, err = j.protocol.FindCompensated(ctx, r.MessageKey())
		return err
	})
	if err != nil {
		return first, err
	}
	if dead == nil {
		return first, nil
	}

	first = dead.AsFirst()
	first.Conflict = dead.ConflictsWith(r.KeyToCompare())
	return first, nil
}

// resolveAsCompensated returns the result of a failure that the store has rejected with cause, an
// [identity.ErrCompensated]. The delivery is acked as a duplicate, unless the dead letter has disappeared since.
func (w storeWriter) resolveAsCompensated(res writtenFailure, cause error) (writtenFailure, error) {
	skipped, err := w.skipIfCompensated(res.record)
	if err != nil {
		return res, err
	}
	if !skipped {
		return res, cause
	}

	w.resetCount(w.record.Key)
	res.action = ackDuplicate
	return res, nil
}
