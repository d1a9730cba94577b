package delivery

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// A pause can stop a run inside the application's middlewares, which can then replace or drop [ErrPaused]. The stage
// inside them therefore records the stop with [Delivery.RecordPauseStop], and the stage outside them reads it with
// [Delivery.TakePauseStop]. A delivery is "watched" if it has that outer stage.

// ErrPaused reports that the handler was not started because its consumer is paused.
var ErrPaused = fmt.Errorf("%w: the consumer is paused", inbox.ErrInterrupted)

// Pause is the state that the stages of a delivery share about a pause of its consumer.
type Pause struct {
	// HasWatcher is set if a stage outside the application's middlewares calls [Delivery.TakePauseStop].
	HasWatcher atomic.Bool
	// CausedNack is set if the delivery ends because of a pause, so the nack is not a failure.
	CausedNack atomic.Bool

	// stoppedParts lists the parts whose latest run a pause has stopped. Delivery.mu guards it.
	stoppedParts []partIdentity
}

// partIdentity identifies a "part", a message that the application's middlewares have passed on. A middleware can split
// a delivery into several parts, or retry one. The pointer alone is not enough, because a middleware can pass on the
// same message again with another UUID.
type partIdentity struct {
	msg  *message.Message
	uuid string
}

// PauseWatcherIn returns the innermost watched delivery of ctx, or nil. That need not be the innermost delivery: if a
// middleware derives a new message, [Ensure] can add a delivery for it, on which no stage calls TakePauseStop.
func PauseWatcherIn(ctx context.Context) *Delivery {
	d := FromContext(ctx)
	for d != nil && !d.Pause.HasWatcher.Load() {
		d = FromContext(d.Context)
	}
	return d
}

// RecordPauseStop records whether a pause has stopped the latest run of msg. It replaces the record of an earlier run
// of msg, because a middleware can retry the message successfully after the pause has ended.
func (d *Delivery) RecordPauseStop(msg *message.Message, stopped bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	part := partIdentity{msg: msg, uuid: msg.UUID}
	d.Pause.stoppedParts = slices.DeleteFunc(d.Pause.stoppedParts, func(p partIdentity) bool { return p == part })
	if stopped {
		d.Pause.stoppedParts = append(d.Pause.stoppedParts, part)
	}
}

// TakePauseStop reports whether a pause has left a part of the delivery unhandled, and resets that state.
func (d *Delivery) TakePauseStop() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	stopped := len(d.Pause.stoppedParts) > 0
	d.Pause.stoppedParts = nil
	return stopped
}
