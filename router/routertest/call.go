package routertest

import (
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// callOutcomes collects the outcomes of the deliveries during one call of a Harness method.
type callOutcomes struct {
	deliveries int
	last       messageKey           // the latest delivery, for the errors about endless loops
	order      []messageKey         // by first delivery
	lastErrors map[messageKey]error // nil if the last delivery succeeded
}

// record counts a delivery, and stores its outcome.
func (c *callOutcomes) record(r recordedDelivery) {
	c.deliveries++
	c.last = r.id

	var failure error
	if outcome, cause := r.delivery.Outcome(); outcome == delivery.Failed {
		failure = fmt.Errorf("%s: %w", r.id, cause)
	}
	c.set(r.id, failure)
}

// set stores the outcome of a message's latest delivery. A success replaces an earlier failure.
func (c *callOutcomes) set(id messageKey, failure error) {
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
	return errors.Join(errs...)
}
