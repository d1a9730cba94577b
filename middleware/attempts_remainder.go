package middleware

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file keeps the other parts of a stored message, after a part with the message's own ID has
// finished its row. See identity.Record.Remainder.

// remainderDelay is how long the remaining parts wait after a crash.
const remainderDelay = time.Minute

// NextPart implements [pipeline.Attempts].
func (a *attemptsStage) NextPart(msg *message.Message) error {
	n, _ := msg.Context().Value(attemptKey{}).(*attemptContext)
	if n == nil || n.executor.record.Delivery != delivery.Of(msg) {
		return nil
	}
	e, d := n.executor, n.executor.record.Delivery
	if keyOf(msg, a.cfg.InboxConfig); !d.HasPartWithOwnID() {
		return nil
	}
	e.observeSplit(d)
	if _, ok := e.record.Remainder(); !ok || e.hasRemainder.Load() {
		return nil
	}
	// The consumer was not marked yet when the earlier part committed.
	state, err := e.stateOf(e.record.Key)
	if state == inbox.StateHandled {
		err = e.keepRemainder(uow.Detach(e.ctx))
	}
	if err != nil {
		return fmt.Errorf("%w: %w", inbox.ErrStore, err)
	}
	return nil
}

// keepingRemainder wraps next for a message that the inbox delivers. If a part finishes the message's row,
// the same transaction stores the remainder, because a crash would otherwise lose the later parts.
func (e *executor) keepingRemainder(next message.HandlerFunc) message.HandlerFunc {
	d, row := e.record.Delivery, messageKey(e.record.Key)
	e.refreshMark()
	return func(msg *message.Message) ([]*message.Message, error) {
		outer := d.BeforeCommit.Load()
		keep := func(ctx context.Context, key inbox.Key) error {
			if messageKey(key) == row && e.ids.IsSplitting(row.Consumer) {
				if err := e.keepRemainder(ctx); err != nil && !mayCommitDespite(err) {
					return fmt.Errorf("store the remaining parts: %w", err)
				}
			}
			if outer == nil {
				return nil
			}
			return (*outer)(ctx, key)
		}
		defer d.BeforeCommit.Store(d.BeforeCommit.Swap(&keep))
		produced, err := next(msg)
		if outcome, _ := d.Outcome(); e.hasRemainder.Load() && err == nil && outcome != delivery.Failed {
			remainder, _ := e.record.Remainder()
			e.adjust("retire", func(ctx context.Context, _, _ string) error { return e.retryQueue.Retire(ctx, remainder.Key) })
		}
		return produced, err
	}
}

// keepRemainder stores the remainder of a running message, in the transaction of ctx if there is one.
func (e *executor) keepRemainder(ctx context.Context) error {
	remainder, ok := e.record.Remainder()
	if !ok || e.parts == nil || e.retryQueue == nil {
		return nil
	}
	p := remainder.Postponed()
	p.Error = "a part of the message is processed, but its delivery has not finished"
	err := e.parts.KeepRemainder(ctx, p, remainder.Details, remainderDelay)
	if err == nil {
		e.hasRemainder.Store(true)
	}
	return err
}

// failRemainder records a failure in a separate row, if a part has finished the row from which the inbox
// delivers the message. If moved is true, the delivery can be acked.
func (e *executor) failRemainder(cause error) (moved bool, err error) {
	remainder, ok := e.record.Remainder()
	if !ok {
		return false, nil
	}
	var state inbox.State
	if err = e.untilAvailable(func() (err error) { state, err = e.stateOf(e.record.Key); return err }); state != inbox.StateHandled {
		return false, err
	}
	policy := e.policy
	defer func() { e.policy = policy }()
	if e.policy.Aside = true; !inbox.Transient(cause) && e.failedAs(remainder, cause, false) == nil {
		return true, nil
	}
	// A nack would not repeat the delivery.
	remainder.Details.Uncounted = true
	e.policy.MaxAttempts, e.policy.Pauses = -1, []time.Duration{policy.unlimitedBackoff(1)}
	err = e.untilAvailable(func() (err error) {
		_, moved, err = e.postpone(remainder, errors.New(cause.Error()), true)          // a permanent error has no backoff
		if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, inbox.ErrInFlight) { // the latter follows an erasure
			return nil
		}
		return err
	})
	return moved, err
}
