package delivery

import (
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// ErrRolledBack ends a pass through the application's middlewares whose run was rolled back together with other
// messages. The run may have changed what those middlewares have put in the context, so the next run needs a new pass.
var ErrRolledBack = fmt.Errorf("%w: the message shared a transaction that was rolled back, and runs again", inbox.ErrInterrupted)

// rollbackState is the state of a delivery whose handler can share a transaction. Delivery.mu guards it.
type rollbackState struct {
	allowsRerun bool
	hasOccurred bool
	rerunEnded  chan struct{} // of the requested rerun, until that begins
}

// BeginPass records that a pass through the application's middlewares begins, and that the caller has them run again
// after [ErrRolledBack]. If this pass is such a rerun, the caller must close ended after it. Otherwise ended is nil.
func (d *Delivery) BeginPass() (ended chan<- struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.rollback.allowsRerun = true
	ended = d.rollback.rerunEnded
	d.rollback.rerunEnded = nil
	return ended
}

// RequestPass records that the caller is about to end the current pass with [ErrRolledBack]. The returned channel is
// closed when the next pass has ended. ok is false if no stage would begin one. d may be nil.
func (d *Delivery) RequestPass() (ended <-chan struct{}, ok bool) {
	if d == nil || d.Halted() != nil {
		return nil, false
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if !d.rollback.allowsRerun {
		return nil, false
	}

	d.rollback.hasOccurred = true
	d.rollback.rerunEnded = make(chan struct{})
	return d.rollback.rerunEnded, true
}

// WasRolledBack reports whether [Delivery.RequestPass] has ever succeeded. d may be nil.
func (d *Delivery) WasRolledBack() bool {
	if d == nil {
		return false
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rollback.hasOccurred
}

// IsEndingPass reports whether the middlewares' last call has returned [ErrRolledBack], whatever they have made of that
// error. d may be nil.
func (d *Delivery) IsEndingPass() bool {
	return d.WasRolledBack() && errors.Is(d.Verdict().Calls.LastErr, ErrRolledBack)
}
