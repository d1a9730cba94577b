package delivery

import "sync/atomic"

// A message is compensated if its dead hook has committed and its dead letter still exists. Its duplicates are
// skipped, because they would do the work for which the hook has already compensated. The same applies to the dead
// letter of a leased handler's success, whose duplicates would repeat the remote call. Both leave a hook record, so the
// code that skips duplicates calls both compensated.
//
// The check costs a query, so the inbox store makes it only for a handler that has a hook, or is leased.

// compensation is a delivery's part in that check.
type compensation struct {
	checkedConsumer atomic.Pointer[string] // the delivery's consumer, if its handler needs the check
	skipped         atomic.Bool
}

// CheckHookRecords records that the delivery's handler, which processes messages as consumer, needs the check.
func (d *Delivery) CheckHookRecords(consumer string) { d.compensation.checkedConsumer.Store(&consumer) }

// ChecksHookRecords reports whether [Delivery.CheckHookRecords] was called for consumer. d may be nil.
func (d *Delivery) ChecksHookRecords(consumer string) bool {
	if d == nil {
		return false
	}

	checked := d.compensation.checkedConsumer.Load()
	return checked != nil && *checked == consumer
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
