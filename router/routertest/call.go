package routertest

import (
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// call collects the outcomes of the deliveries during one call of a Harness method.
type call struct {
	deliveries int
	last       runID
	order      []runID         // by first delivery
	failures   map[runID]error // nil if the last delivery succeeded
}

func (c *call) record(r run) {
	c.deliveries++
	c.last = r.id
	var failure error
	if outcome, cause := r.delivery.Outcome(); outcome == delivery.Failed {
		failure = fmt.Errorf("%s: %w", r.id, cause)
	}
	c.set(r.id, failure)
}

func (c *call) set(id runID, failure error) {
	if c.failures == nil {
		c.failures = map[runID]error{}
	}
	if _, known := c.failures[id]; !known {
		c.order = append(c.order, id)
	}
	c.failures[id] = failure
}

func (c *call) err() error {
	var errs []error
	for _, id := range c.order {
		errs = append(errs, c.failures[id])
	}
	return errors.Join(errs...)
}
