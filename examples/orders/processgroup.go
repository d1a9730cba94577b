package main

import (
	"fmt"
	"math/rand/v2"
)

// processGroup manages the child processes of one pass.
type processGroup struct {
	cfg     config
	child   childConfig
	random  *rand.Rand
	members []*process
}

// The roles of the child processes that are not consumers.
const (
	producerRole  = "orders"
	forwarderRole = "forwarder"
)

// roles lists the role of each child process. The consumers and the forwarder run twice, so that a
// surviving process can take over the work of a killed one.
var roles = []string{producerRole, billing, billing, shipping, shipping, forwarderRole, forwarderRole}

func newProcessGroup(cfg config, child childConfig) *processGroup {
	return &processGroup{cfg: cfg, child: child, random: rand.New(rand.NewPCG(cfg.seed, 1))}
}

func (g *processGroup) start() error {
	for _, role := range roles {
		member, err := startProcess(g.cfg, role, g.child)
		if err != nil {
			return err
		}
		g.members = append(g.members, member)
	}
	return nil
}

// killOne kills a random process that has work left, and restarts it. It reports whether it killed
// a process. Processes that are still starting are not killed.
func (g *processGroup) killOne(current rowCounts) (bool, error) {
	var candidates []int
	for i, member := range g.members {
		running := member.hasStarted() && !member.hasExited()
		if running && g.hasWork(member.role, current) {
			candidates = append(candidates, i)
		}
	}

	if len(candidates) == 0 {
		return false, nil
	}

	victim := candidates[g.random.IntN(len(candidates))]
	if !g.members[victim].kill() {
		return false, nil // the process exited just before the signal
	}

	replacement, err := startProcess(g.cfg, g.members[victim].role, g.child)
	if err != nil {
		return false, err
	}

	g.members[victim] = replacement
	return true, nil
}

// hasWork reports whether the role has orders left to process. The forwarder always counts as busy.
func (g *processGroup) hasWork(role string, current rowCounts) bool {
	switch role {
	case producerRole:
		return current.Orders < g.cfg.orders
	case billing:
		return current.Charged < g.cfg.orders
	case shipping:
		return current.Shipped < g.cfg.orders
	}

	return true
}

// checkUnexpectedExits returns an error if a process has exited unexpectedly. Only the order service may exit, and
// only without an error.
func (g *processGroup) checkUnexpectedExits() error {
	for _, member := range g.members {
		if !member.hasExited() {
			continue // member.err is valid only after the exit
		}

		if member.err != nil {
			return fmt.Errorf("the %s process exited unexpectedly: %w\n%s", member.role, member.err, member.log)
		}
		if member.role != producerRole {
			return fmt.Errorf("the %s process exited unexpectedly: exit status 0\n%s", member.role, member.log)
		}
	}
	return nil
}

// stop shuts down all processes gracefully and waits for them to exit.
func (g *processGroup) stop() error {
	for _, member := range g.members {
		member.askToStop()
	}

	var first error
	for _, member := range g.members {
		<-member.exited
		if member.err != nil && first == nil {
			first = fmt.Errorf("the %s process did not shut down cleanly: %w\n%s", member.role, member.err, member.log)
		}
	}

	g.members = nil
	return first
}
