package middleware

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file finds out whether a message with a processed ID may have further parts. See split.go in
// package identity.

const (
	// markTimeout is short, because a joined transaction can hold the pool's only connection.
	markTimeout = time.Second
	// markInterval is the time between the writes of a consumer's mark. Any of them may fail.
	markInterval = time.Minute
	// markMaxAge is how long the absence of a mark is cached.
	markMaxAge = 5 * time.Second
)

// throttle limits an action per consumer. The zero value is ready to use.
type throttle struct{ last sync.Map }

// allow reports whether interval has passed since it last returned true for the consumer.
func (t *throttle) allow(consumer string, interval time.Duration) bool {
	if last, ok := t.last.Load(consumer); ok && time.Since(last.(time.Time)) < interval {
		return false
	}
	t.last.Store(consumer, time.Now())
	return true
}

// observeSplit marks the consumer as splitting, if d has given the message's own ID to a part.
func (e *executor) observeSplit(d *delivery.Delivery) {
	if !d.HasPartWithOwnID() {
		return
	}
	key := e.record.Key
	if e.ids.SetSplitting(key.Consumer); e.parts == nil || !e.markWrites.allow(key.Consumer, markInterval) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(e.ctx)), markTimeout)
	defer cancel()
	e.logUncounted(e.parts.MarkSplitting(ctx, key.Consumer), "mark split", key)
}

// loadMark finds out whether another process has marked the consumer as splitting.
func (e *executor) loadMark(timeout time.Duration) error {
	consumer := e.record.Key.Consumer
	if e.parts == nil || e.record.Key.Validate() != nil || e.ids.IsSplitting(consumer) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(e.ctx)), timeout)
	defer cancel()
	splitting, err := e.parts.IsSplitting(ctx, consumer)
	if splitting {
		e.ids.SetSplitting(consumer)
	}
	return err
}

// refreshMark calls loadMark for a message that is not about to be acked as a duplicate, unless this process
// has done so recently. Concurrent deliveries wait for the result.
func (e *executor) refreshMark() {
	e.markMu.Lock()
	defer e.markMu.Unlock()
	if e.markReads.allow(e.record.Key.Consumer, markMaxAge) {
		_ = e.loadMark(markTimeout) // the delivery's next statement reports an unavailable database
	}
}

// checkForParts runs after a failure, and finds out whether a processed ID makes the message a duplicate.
func (e *executor) checkForParts(cause error) error {
	d, key := e.record.Delivery, e.record.Key
	switch {
	case inbox.Transient(cause) && !errors.Is(cause, errNacked):
		return nil
	case d.FailedInside():
		e.refreshMark()
		return nil
	}
	if err := e.loadMark(countTimeout); err != nil {
		e.logUncounted(err, "count", key)
		return err
	}
	if last, _ := d.Confirmed(); !d.PassedInside() || last.MessageID != key.MessageID || e.ids.IsSplitting(key.Consumer) {
		return nil
	}
	if e.probeFailed() == nil && !e.ids.IsSplitting(key.Consumer) { // a probe marks the consumer if it finds parts
		if identity.LogFailedAfterCommit.Log(e.cfg.Logger, fields(key)); identity.LogFailedAfterCommit.Rejected(e.cfg.Logger) {
			e.record.AssumeSplitting()
		}
	}
	return nil
}

// ownState returns StateHandled or StateCanceled if the ID with which the message was delivered has that
// state, and otherwise "". An erased message counts as canceled.
func (e *executor) ownState() (state inbox.State, _ error) {
	if e.finder == nil {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(e.ctx)), countTimeout)
	defer cancel()
	found, err := e.finder.Find(ctx, inbox.Lookup{Consumer: e.record.Key.Consumer, MessageID: e.record.Key.MessageID})
	if errors.Is(err, errors.ErrUnsupported) {
		return "", nil
	}
	for _, f := range found {
		if f.State == inbox.StateCanceled || f.Erased {
			return inbox.StateCanceled, nil
		}
		if f.State == inbox.StateHandled {
			state = f.State
		}
	}
	return state, err
}

// isCanceled reports whether a part of r has the delivered ID, and that ID is canceled or erased.
func (e *executor) isCanceled(r identity.Record) bool {
	if !slices.Contains(r.Parts(), e.record.Key.MessageID) {
		return false
	}
	state, _ := e.ownState() // after an error, the message is kept
	return state == inbox.StateCanceled
}

// arePartsProcessed reports whether r has known parts, and all of them are processed or duplicates.
func (e *executor) arePartsProcessed(ctx context.Context, r identity.Record) bool {
	keys := r.PartKeys()
	return len(keys) > 0 && !slices.ContainsFunc(keys, func(key inbox.Key) bool { return !e.lookUp(ctx, key) })
}
