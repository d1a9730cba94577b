package routertest

import (
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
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
	if c.failures == nil {
		c.failures = map[runID]error{}
	}
	if _, known := c.failures[r.id]; !known {
		c.order = append(c.order, r.id)
	}
	c.failures[r.id] = nil
	if outcome, cause := r.delivery.Outcome(); outcome == delivery.Failed {
		c.failures[r.id] = fmt.Errorf("%s: %w", r.id, cause)
	}
}

func (c *call) err() error {
	var errs []error
	for _, id := range c.order {
		errs = append(errs, c.failures[id])
	}
	return errors.Join(errs...)
}
