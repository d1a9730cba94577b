package middleware

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file keeps a message that a middleware splits, after a part with the message's own ID is
// processed. See split.go in package identity.

const (
	// markTimeout is short, because a joined transaction can hold the pool's only connection.
	markTimeout = time.Second
	// markInterval is the time between the attempts to mark a consumer as splitting.
	markInterval = time.Minute
	// remainderDelay is how long the remaining parts wait after a crash.
	remainderDelay = time.Minute
)

// observeSplit marks the consumer as splitting, if d has given the message's own ID to a part.
func (e *executor) observeSplit(d *delivery.Delivery) {
	if !d.HasPartWithOwnID() {
		return
	}
	key := e.record.Key
	e.ids.SetSplitting(key.Consumer)
	if last, ok := e.markedAt.Load(key.Consumer); e.parts == nil || ok && time.Since(last.(time.Time)) < markInterval {
		return
	}
	e.markedAt.Store(key.Consumer, time.Now())
	ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(e.ctx)), markTimeout)
	defer cancel()
	e.logUncounted(e.parts.MarkSplitting(ctx, key.Consumer), "mark split", key)
}

// loadSplitting finds out whether another process has marked the consumer as splitting.
func (e *executor) loadSplitting() error {
	consumer := e.record.Key.Consumer
	if e.parts == nil || e.record.Key.Validate() != nil || e.ids.IsSplitting(consumer) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(e.ctx)), countTimeout)
	defer cancel()
	splitting, err := e.parts.IsSplitting(ctx, consumer)
	if splitting {
		e.ids.SetSplitting(consumer)
	}
	return err
}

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
	processed, err := e.isRowProcessed()
	if processed {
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
	if _, loaded := e.splittingLoaded.Load(row.Consumer); !loaded && e.loadSplitting() == nil {
		e.splittingLoaded.Store(row.Consumer, true)
	}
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

// postponeRemainder moves a failed message to a separate row, if a part has finished the row from which
// the inbox delivers it. If moved is true, the delivery can be acked.
func (e *executor) postponeRemainder(cause error) (moved bool, err error) {
	remainder, ok := e.record.Remainder()
	if !ok {
		return false, nil
	}
	policy := e.policy
	defer func() { e.policy = policy }()
	e.policy.MaxAttempts, e.policy.Pauses = -1, []time.Duration{policy.unlimitedBackoff(1)}
	err = e.untilAvailable(func() error {
		processed, err := e.isRowProcessed()
		if processed { // a permanent error has no backoff, so only its text is passed on
			_, moved, err = e.postpone(remainder, errors.New(cause.Error()), true)
		}
		if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, inbox.ErrInFlight) { // the latter follows an erasure
			return nil
		}
		return err
	})
	return moved, err
}

// isRowProcessed reports whether the ID of the delivered row is processed, and neither canceled nor erased.
func (e *executor) isRowProcessed() (bool, error) {
	if e.finder == nil {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(e.ctx)), countTimeout)
	defer cancel()
	found, err := e.finder.Find(ctx, inbox.Lookup{Consumer: e.record.Key.Consumer, MessageID: e.record.Key.MessageID})
	if errors.Is(err, errors.ErrUnsupported) {
		return false, nil
	}
	return slices.ContainsFunc(found, func(f inbox.Finding) bool { return f.State == inbox.StateHandled && !f.Erased }), err
}

// arePartsProcessed reports whether the message has several known parts, and all of them are processed.
func (e *executor) arePartsProcessed(ctx context.Context, parts []string) bool {
	return len(parts) > 1 && !slices.ContainsFunc(parts, func(id string) bool {
		return !e.lookUp(ctx, inbox.Key{Consumer: e.record.Key.Consumer, MessageID: id})
	})
}
