package delivery

import "context"

// RecordRejectedContext records the context that the application's middlewares have left in a message when they
// returned an error. It shows whether one of them has provided the values that the idempotency key needs. d may be nil.
func (d *Delivery) RecordRejectedContext(ctx context.Context) {
	if d == nil {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.rejectedContext = ctx
}

// RejectedContext returns the latest argument of [Delivery.RecordRejectedContext], or nil.
func (d *Delivery) RejectedContext() context.Context {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rejectedContext
}
