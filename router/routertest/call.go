package routertest

import (
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// callOutcomes collects the outcomes of the deliveries during one call of a Harness method, from which Deliver and
// Advance build the error that they return. One call can deliver a message several times, because of retries. Only
// the message's last outcome counts.
type callOutcomes struct {
	// deliveries counts all deliveries, and lastMessage names the message of the latest. The harness uses them to
	// detect and report an endless loop.
	deliveries  int
	lastMessage messageKey

	// order lists the messages by their first delivery, so that the order of the joined errors is repeatable.
	order []messageKey

	// lastErrors has an entry for each delivered message: the error of its last delivery, or nil after a success.
	lastErrors map[messageKey]error
}

// record counts a delivery, and stores its outcome.
func (c *callOutcomes) record(r recordedDelivery) {
	c.deliveries++
	c.lastMessage = r.id

	// Only a failure is an error for the test. Every other outcome, such as a duplicate, counts as a success.
	var failure error
	if outcome, cause := r.delivery.Outcome(); outcome == delivery.Failed {
		failure = fmt.Errorf("%s: %w", r.id, cause)
	}
	c.setLastError(r.id, failure)
}

// setLastError stores the outcome of a message's latest delivery. failure is nil for a success. A success replaces an
// earlier failure, because the test must not get an error for a message whose retry has succeeded within the same
// call.
func (c *callOutcomes) setLastError(id messageKey, failure error) {
	if c.lastErrors == nil {
		c.lastErrors = map[messageKey]error{}
	}

	if _, known := c.lastErrors[id]; !known {
		c.order = append(c.order, id)
	}
	c.lastErrors[id] = failure
}

// err joins the errors of the messages whose last delivery failed.
func (c *callOutcomes) err() error {
	var errs []error
	for _, id := range c.order {
		errs = append(errs, c.lastErrors[id])
	}

	// Join drops the nil entries of the messages that have succeeded.
	return errors.Join(errs...)
}
