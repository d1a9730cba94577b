package health

import (
	"context"
	"sync"
)

// Claims collects the queues of a router, so that its readiness check can ask whether their claims succeed. The zero
// value is ready to use.
type Claims struct {
	mu     sync.Mutex
	checks map[*func() error]bool
}

// Add registers a queue until ctx is canceled. check returns an error while every claim of that queue fails, and must
// not block. Add does nothing if c is nil.
func (c *Claims) Add(ctx context.Context, check func() error) {
	if c == nil {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.checks == nil {
		c.checks = map[*func() error]bool{}
	}
	c.checks[&check] = true

	context.AfterFunc(ctx, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.checks, &check)
	})
}

// Err returns the error of a queue whose claims fail, or nil if there is none.
func (c *Claims) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()

	for check := range c.checks {
		if err := (*check)(); err != nil {
			return err
		}
	}
	return nil
}
