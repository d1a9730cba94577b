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
	// markRetry is the time until a missing mark is read again, or a failed write is repeated.
	markRetry = 5 * time.Second
	// markRenewal is the time until a mark is written again. An erasure by release f43aed7 can delete it.
	markRenewal = time.Hour
)

// throttle limits an action per consumer. The zero value is ready to use.
type throttle struct{ consumers sync.Map }

type throttled struct {
	sync.Mutex
	next time.Time
}

// do calls action, unless the delay that the consumer's previous action returned is still running. It waits
// for a running action.
func (t *throttle) do(consumer string, action func() (delay time.Duration)) {
	entry, ok := t.consumers.Load(consumer)
	if !ok {
		entry, _ = t.consumers.LoadOrStore(consumer, new(throttled))
	}
	state := entry.(*throttled)
	state.Lock()
	defer state.Unlock()
	if !time.Now().Before(state.next) {
		delay := action()
		state.next = time.Now().Add(delay)
	}
}

// observeSplit marks the consumer as splitting, if d has given the message's own ID to a part.
func (e *executor) observeSplit(d *delivery.Delivery) {
	if !d.HasPartWithOwnID() {
		return
	}
	key := e.record.Key
	if e.ids.SetSplitting(key.Consumer); e.parts == nil {
		return
	}
	e.markWrites.do(key.Consumer, func() time.Duration {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(e.ctx)), markTimeout)
		defer cancel()
		if err := e.parts.MarkSplitting(ctx, key.Consumer); err != nil {
			e.logUncounted(err, "mark split", key)
			return markRetry
		}
		return markRenewal
	})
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

// refreshMark calls loadMark unless this process has done so recently.
func (e *executor) refreshMark() {
	e.markReads.do(e.record.Key.Consumer, func() time.Duration {
		_ = e.loadMark(markTimeout) // the delivery's next statement reports an unavailable database
		return markRetry
	})
}

// checkForParts runs after a failure, and finds out whether a processed ID makes the message a duplicate.
func (e *executor) checkForParts(cause error) error {
	// The row of an accepted message is finished, so a nack would not repeat the delivery.
	d := e.record.Delivery
	switch finished := e.record.Key.Claim != nil && d.PassedInside(); {
	case finished:
		return e.untilAvailable(e.checkMiddlewareFailure)
	case inbox.Transient(cause) && !errors.Is(cause, errNacked):
		return nil
	case d.FailedInside():
		e.refreshMark()
		return nil
	}
	err := e.checkMiddlewareFailure()
	e.logUncounted(err, "count", e.record.Key)
	return err
}

func (e *executor) checkMiddlewareFailure() error {
	key := e.record.Key
	if err := e.loadMark(countTimeout); err != nil || e.ids.IsSplitting(key.Consumer) {
		return err
	}
	committed, err := e.failedAfterCommit()
	if committed {
		if identity.LogFailedAfterCommit.Log(e.cfg.Logger, fields(key)); identity.LogFailedAfterCommit.Rejected(e.cfg.Logger) {
			e.unconfirmed.set(key, 1) // a redelivery can fail before it reaches the handler
		}
	}
	if e.unconfirmed.get(key) > 0 {
		e.record.AssumeSplitting()
	}
	return err
}

// failedAfterCommit reports whether a middleware has failed after the message was processed or skipped under its own ID.
func (e *executor) failedAfterCommit() (bool, error) {
	d := e.record.Delivery
	key, _ := d.Confirmed()
	if !d.PassedInside() || key.MessageID != e.record.Key.MessageID {
		return false, nil
	}
	if state, err := e.stateOf(e.record.Key); err != nil || state != "" {
		return state == inbox.StateHandled, err
	}
	ctx, cancel := e.storeContext(e.record)
	defer cancel()
	return e.lookUp(ctx, key), nil // a joined transaction has not committed
}

// stateOf returns StateHandled or StateCanceled if the ID of key has that state, and otherwise "". An
// erased message counts as canceled.
func (e *executor) stateOf(key inbox.Key) (state inbox.State, _ error) {
	if e.finder == nil {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(e.ctx)), countTimeout)
	defer cancel()
	found, err := e.finder.Find(ctx, inbox.Lookup{Consumer: key.Consumer, MessageID: key.MessageID})
	if errors.Is(err, errors.ErrUnsupported) {
		return "", nil
	}
	for _, f := range found {
		if f.MessageID != key.MessageID { // another payload with this ID
			continue
		}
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
	state, _ := e.stateOf(e.record.Key) // after an error, the message is kept
	return state == inbox.StateCanceled
}

// arePartsProcessed reports whether r has known parts, and all of them are processed or duplicates.
func (e *executor) arePartsProcessed(ctx context.Context, r identity.Record) bool {
	keys := r.PartKeys()
	return len(keys) > 0 && !slices.ContainsFunc(keys, func(key inbox.Key) bool {
		if key.MessageID == r.Key.MessageID {
			key.Claim = r.Key.Claim
		}
		return !e.lookUp(ctx, key)
	})
}
