package main

import (
	"fmt"
	"math/rand/v2"
)

// crew manages the child processes of one pass.
type crew struct {
	cfg     config
	given   assignment
	random  *rand.Rand
	members []*process
}

// The roles of the child processes that are not consumers.
const (
	producing  = "orders"
	forwarding = "forwarder"
)

// roster lists the role of each child process. The consumers and the forwarder run twice, so that a
// surviving process can take over the work of a killed one.
var roster = []string{producing, billing, billing, shipping, shipping, forwarding, forwarding}

func newCrew(cfg config, given assignment) *crew {
	return &crew{cfg: cfg, given: given, random: rand.New(rand.NewPCG(cfg.seed, 1))}
}

func (c *crew) start() error {
	for _, role := range roster {
		member, err := startProcess(c.cfg, role, c.given)
		if err != nil {
			return err
		}
		c.members = append(c.members, member)
	}
	return nil
}

// killOne kills a random process that has work left, and restarts it. It reports whether it killed
// a process. Processes that are still starting are not killed.
func (c *crew) killOne(at counts) (bool, error) {
	var candidates []int
	for i, member := range c.members {
		running := member.ready() && !member.finished()
		if running && c.hasWork(member.role, at) {
			candidates = append(candidates, i)
		}
	}

	if len(candidates) == 0 {
		return false, nil
	}

	victim := candidates[c.random.IntN(len(candidates))]
	if !c.members[victim].kill() {
		return false, nil // the process exited just before the signal
	}

	replacement, err := startProcess(c.cfg, c.members[victim].role, c.given)
	if err != nil {
		return false, err
	}

	c.members[victim] = replacement
	return true, nil
}

func (c *crew) hasWork(role string, at counts) bool {
	switch role {
	case producing:
		return at.Orders < c.cfg.orders
	case billing:
		return at.Charged < c.cfg.orders
	case shipping:
		return at.Shipped < c.cfg.orders
	}

	return true
}

// check returns an error if a process has exited unexpectedly. Only the order service may exit, and
// only without an error.
func (c *crew) check() error {
	for _, member := range c.members {
		if !member.finished() {
			continue // member.err is valid only after the exit
		}

		placedAllOrders := member.role == producing && member.err == nil
		if !placedAllOrders {
			return fmt.Errorf("the %s process exited unexpectedly: %w\n%s", member.role, member.err, member.log)
		}
	}
	return nil
}

// stop shuts down all processes gracefully and waits for them to exit.
func (c *crew) stop() error {
	for _, member := range c.members {
		member.finish()
	}

	var first error
	for _, member := range c.members {
		<-member.ended
		if member.err != nil && first == nil {
			first = fmt.Errorf("the %s process did not shut down cleanly: %w\n%s", member.role, member.err, member.log)
		}
	}

	c.members = nil
	return first
}
