//go:build extended

package lifecycle_test

import (
	"slices"

	"pgregory.net/rapid"
)

// control is an operation of section F of the guarantees. It is applicable in every state.
type control struct {
	name string
	run  func(*machine, *rapid.T) call
}

var controls = []control{
	{"pause", (*machine).pauseConsumer},
	{"timed pause", (*machine).pauseWithEnd},
	{"pause during a delivery", (*machine).interrupt},
	{"pause the output", (*machine).pauseOutput},
	{"cancel", inTurn((*machine).cancelWithDuplicate, func(m *machine, t *rapid.T) call { return m.cancel(t, true) })},
	{"cancel and roll back", func(m *machine, t *rapid.T) call { return m.cancel(t, false) }},
	{"cancel during a delivery", inTurn((*machine).withdrawWaiting, inTurn((*machine).withdrawClaimed, (*machine).cancelDuringDelivery))},
	{"reschedule", func(m *machine, t *rapid.T) call { return m.reschedule(t, true) }},
	{"reschedule and roll back", func(m *machine, t *rapid.T) call { return m.reschedule(t, false) }},
	{"erase by id", inTurn((*machine).eraseAndCorrect, (*machine).eraseByID)},
	{"erase by tenant", inTurn((*machine).eraseInHandler, (*machine).eraseByTenant)},
	{"dry run", (*machine).dryRun},
	{"forget", (*machine).forget},
}

// inTurn returns a control that runs two operations as consecutive steps.
func inTurn(first, second func(*machine, *rapid.T) call) func(*machine, *rapid.T) call {
	return func(m *machine, t *rapid.T) call {
		m.must(first(m, t)())
		m.settle()
		return second(m, t)
	}
}

func requiredControls() []string {
	names := []string{"resume", "resume the output", "withdraw at the in-flight limit"}
	for _, c := range controls {
		names = append(names, c.name)
	}
	return names
}

// planControls draws the controls before the first step. Later draws depend on the goroutine schedule, so the seed would not fix
// which controls run.
func (m *machine) planControls(t *rapid.T) {
	m.planned = drawDistinct(t, controls, index(t, 5))
	has := func(name string) bool {
		return slices.ContainsFunc(m.planned, func(c control) bool { return c.name == name })
	}
	m.cfg.Tenants = m.cfg.Tenants || has("erase by tenant")
	m.cfg.Output = m.cfg.Output || has("pause the output")
	// With OneConsumer, the other router would handle the waiting message.
	m.cfg.Limited = has("cancel during a delivery") && !m.cfg.Chain && !m.cfg.InboxSubscriber && !m.cfg.OneConsumer && !oneIn(t, 3)
}

// control runs the next planned control.
func (m *machine) control(t *rapid.T) call {
	c := m.planned[0]
	m.planned = m.planned[1:]
	m.counts[c.name]++
	return c.run(m, t)
}

// target draws the message for a control. It is usually a queued message, which is first scheduled if necessary.
func (m *machine) target(t *rapid.T) *record {
	if len(m.model.records) > 0 && oneIn(t, 3) {
		return pick(t, m.model.records...)
	}

	queued := slices.DeleteFunc(slices.Clone(m.model.records), func(r *record) bool { return !r.queued })
	if len(queued) > 0 && !oneIn(t, 4) {
		return pick(t, queued...)
	}

	r := m.newRecord(t, m.drawEvent(t))
	m.logf("schedule %s", r.id)
	m.must(m.accept(r, later())())
	r.scheduled = true
	m.settle()

	return r
}
