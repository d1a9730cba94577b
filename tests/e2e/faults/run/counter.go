package main

import (
	"context"
	"fmt"
	"strings"
	"sync"
)

// counter counts events by name. It lists the names in order of first occurrence.
type counter struct {
	mu     sync.Mutex
	names  []string
	counts map[string]int
}

func newCounter() *counter { return &counter{counts: map[string]int{}} }

func (c *counter) add(name string, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.counts[name]; !known {
		c.names = append(c.names, name)
	}
	c.counts[name] += n
}

func (c *counter) get(name string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts[name]
}

func (c *counter) String() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var text strings.Builder
	for _, name := range c.names {
		_, _ = fmt.Fprintf(&text, "  %7d %s\n", c.counts[name], name)
	}
	return text.String()
}

// count adds the totals of orders and messages to c.
func (s *site) count(ctx context.Context, c *counter) error {
	var orders, effects int
	err := s.db.QueryRowContext(ctx, `SELECT (SELECT count(*) FROM orders), (SELECT count(*) FROM effects WHERE consumer NOT IN `+list([]string{observer, payoutEnd})+`)`).Scan(&orders, &effects)
	if err != nil {
		return err
	}

	c.add("orders committed", orders)
	events := map[string]int{}
	if err := s.history.read(func(e event) { events[e.what]++ }); err != nil {
		return err
	}

	c.add("messages published, some again", events[published])
	c.add("messages delivered, some again", events[delivered])
	c.add("messages handled", effects)
	return nil
}
