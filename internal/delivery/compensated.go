package delivery

import "sync/atomic"

// A message is compensated if its dead hook has committed and its dead letter still exists. Its duplicates are
// skipped, because they would do the work for which the hook has already compensated. The check costs a query, so the
// inbox store makes it only for a handler that has a hook.

// compensation is a delivery's part in that check.
type compensation struct {
	hookedConsumer atomic.Pointer[string] // the delivery's consumer, if its handler has a dead hook
	skipped        atomic.Bool
}

// RecordDeadHook records that the delivery's handler, which processes messages as consumer, has a dead hook.
func (d *Delivery) RecordDeadHook(consumer string) { d.compensation.hookedConsumer.Store(&consumer) }

// HasDeadHook reports whether [Delivery.RecordDeadHook] was called for consumer. d may be nil.
func (d *Delivery) HasDeadHook(consumer string) bool {
	if d == nil {
		return false
	}

	hooked := d.compensation.hookedConsumer.Load()
	return hooked != nil && *hooked == consumer
}

// SetSkippedAsCompensated records whether the message was skipped as the duplicate of a compensated message. d may be
// nil.
func (d *Delivery) SetSkippedAsCompensated(skipped bool) {
	if d != nil {
		d.compensation.skipped.Store(skipped)
	}
}

// SkippedAsCompensated returns the value of [Delivery.SetSkippedAsCompensated]. d may be nil.
func (d *Delivery) SkippedAsCompensated() bool { return d != nil && d.compensation.skipped.Load() }
