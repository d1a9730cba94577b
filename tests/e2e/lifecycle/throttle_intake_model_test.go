//go:build extended

package lifecycle_test

import (
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

const (
	capture, payout = "capture", "payout" // the intakes of the throttled consumer
	viaAccept       = "Accept"            // the source of a message that passes no intake

	intakeAttempts, crashLimit = 2, 5 // failures and expired leases until a message is dead

	runPermanent runResult = "fails permanently"
)

// command is a message as its producer sends it.
type command struct {
	source, id, key string
	commandContent
}

type commandContent struct {
	payload string // "nil" stands for a nil payload
	tenant  string // in the metadata
	trace   string // in the metadata, and possibly binary
}

// commandName is an ID or an idempotency key under a consumer's name.
type commandName struct{ consumer, id, key string }

func commandNames(consumer, id, key string) []commandName {
	if key == "" {
		return []commandName{{consumer: consumer, id: id}}
	}
	return []commandName{{consumer: consumer, id: id}, {consumer: consumer, key: key}}
}

func (c command) sourceNames() []commandName { return commandNames(c.source, c.id, c.key) }

func shareName(a, b []commandName) bool {
	return slices.ContainsFunc(a, func(name commandName) bool { return slices.Contains(b, name) })
}

// storedCommand is a message of the throttled consumer, or a retrying or dead message of an intake.
// Without a consumer, it is only the deduplication record of a skipped message.
type storedCommand struct {
	command
	consumer, storedID string
	names              []commandName // at its source, and at its consumer
	state              inbox.State   // accepted, dead, handled or canceled
	attempts, crashes  int
	replayed           bool
	sentPayload        string // before any edit
	storedTenant       string // set by describe
}

func (r *storedCommand) String() string  { return r.consumer + "/" + r.storedID }
func (r *storedCommand) throttled() bool { return r.consumer == throttledConsumer }
func (r *storedCommand) pending() bool   { return r.throttled() && r.state == inbox.StateAccepted }
func (r *storedCommand) dead() bool      { return r.state == inbox.StateDead }
func (r *storedCommand) finished() bool {
	return r.state == inbox.StateHandled || r.state == inbox.StateCanceled
}

// intakeModel predicts whether a message behind an intake runs. throttleModel checks when it runs.
type intakeModel struct {
	cfg         intakeConfig
	counts      coverage
	prefixed    bool             // describe prefixes the IDs and keys of payout
	stored      []*storedCommand // in the order of their rows
	compensated []commandName
	hookIDs     map[commandName]string // the ID under which the hook is recorded for each of those names
	reused      []reusedCommand
	retained    []command // the messages for which an intake's handler has committed a write

	runs, effects, hooks, debits []string
}

func (m *intakeModel) where(match func(*storedCommand) bool) []*storedCommand {
	return slices.DeleteFunc(slices.Clone(m.stored), func(r *storedCommand) bool { return !match(r) })
}

func (m *intakeModel) first(match func(*storedCommand) bool) *storedCommand {
	return append(m.where(match), nil)[0]
}

func (m *intakeModel) row(consumer, id string) *storedCommand {
	return m.first(func(r *storedCommand) bool { return r.consumer == consumer && r.storedID == id })
}

func (m *intakeModel) remove(r *storedCommand) {
	m.stored = m.where(func(other *storedCommand) bool { return other != r })
}

// store replaces the consumer's message with the same ID.
func (m *intakeModel) store(r *storedCommand) {
	m.remove(m.row(r.consumer, r.storedID))
	r.state = inbox.StateAccepted
	m.stored = append(m.stored, r)
}

// holder returns the message that reserves any of the names. A dead message or an intake's retry reserves none.
func (m *intakeModel) holder(names []commandName) *storedCommand {
	return m.first(func(r *storedCommand) bool { return (r.pending() || r.finished()) && shareName(r.names, names) })
}

// isDuplicate reports whether another message keeps r from running. An intake also skips a message for which its handler
// has already written. No operation ends that, because no sequence outlasts the retention.
func (m *intakeModel) isDuplicate(r *storedCommand) bool {
	if !r.throttled() {
		return m.originalInIntake(r) != nil
	}
	return m.holder(r.names) != nil
}

// retrying reports whether r is unfinished and has failed, possibly before a replay. A duplicate is never retried.
func (m *intakeModel) retrying(r *storedCommand) bool {
	return r.state == inbox.StateAccepted && (r.attempts+r.crashes > 0 || r.replayed) && (r.throttled() || !m.isDuplicate(r))
}

// described returns c as a message of the throttled consumer.
func (m *intakeModel) described(c command) *storedCommand {
	id := c.id
	key := c.key
	if m.prefixed && c.source == payout {
		id = withPrefix(id)
		key = withPrefix(key)
	} else if m.cfg.SetsTenant && key != "" {
		key = c.source + " " + key // private to the intake
	}

	tenant := ""
	if m.cfg.SetsTenant {
		tenant = c.tenant
	}
	if tenant != "" && key != "" {
		key = tenant + " " + key
	}

	return &storedCommand{
		command: c, consumer: throttledConsumer, storedID: id, storedTenant: tenant, sentPayload: c.payload,
		names: append(c.sourceNames(), commandNames(throttledConsumer, id, key)...),
	}
}

func withPrefix(name string) string {
	if name == "" {
		return ""
	}
	return payout + ":" + name
}

// deliver passes a broker's message to its intake, where describe has the given result.
func (m *intakeModel) deliver(c command, describe runResult) {
	r := &storedCommand{command: c, consumer: c.source, storedID: c.id, sentPayload: c.payload, names: c.sourceNames()}
	m.store(r)
	m.runIntake(r, describe)
}

func (m *intakeModel) runIntake(r *storedCommand, describe runResult) {
	switch {
	case m.displacedInIntake(r):
		m.counts["conflict in the intake"]++
		m.storeConflict(r, command{})
	case m.isDuplicate(r):
		m.counts["duplicate in the intake"]++
	case m.duplicatesCompensated(r):
		m.counts["duplicate of a compensated message"]++

	case describe != runSucceeds:
		m.counts["describe "+string(describe)]++
		m.fail(r, describe == runPermanent)
		return

	default: // the intake's handler succeeds, even if the target does not accept the message
		m.transfer(r.command)
		m.commitIntake(r.command)
	}

	m.remove(r)
}

// transfer passes c from its intake to the target.
func (m *intakeModel) transfer(c command) {
	next := m.described(c)
	deadCopy := m.deadCopy(c)
	original := m.originalInTarget(next)

	switch {
	case deadCopy != nil && m.isCompensated(deadCopy):
		m.counts["resend of a compensated message"]++

	case original == nil:
		m.remove(deadCopy)
		if dead := m.row(throttledConsumer, next.storedID); dead != nil && !dead.asStored().duplicates(next.asStored()) {
			m.counts["displace a dead message"]++
			m.storeReused(dead, command{})
		}
		m.store(next)

	case next.isOtherStep(original):
		m.counts["other step"]++
		step := c
		step.payload = c.payloadBytes()
		m.storeConflict(next, step)

	case !original.asStored().duplicates(next.asStored()):
		m.counts["conflict in the target"]++
		m.storeConflict(next, command{})

	default:
		m.counts["duplicate in the target"]++

		// The duplicate of a finished message is finished too, unless it would reserve a free key.
		if original.finished() && (c.key == "" || original.asStored().hasKeyOf(next.asStored())) {
			m.stored = append(m.stored, &storedCommand{command: c, sentPayload: c.payload, names: c.sourceNames(), state: inbox.StateHandled})
		}
	}
}

// ownNames returns the ID and the key of r under its own consumer.
func (r *storedCommand) ownNames() []commandName {
	if r.throttled() {
		return r.names[len(r.sourceNames()):]
	}
	return r.names
}

// isCompensated reports whether r is dead, and a hook is recorded for its ID.
func (m *intakeModel) isCompensated(r *storedCommand) bool {
	return r.dead() && slices.Contains(m.compensated, r.ownNames()[0])
}

// duplicatesCompensated reports whether a delivery of r is skipped, because the hook has committed for another
// message with its key, which is still dead. The first delivery after a replay is not skipped.
func (m *intakeModel) duplicatesCompensated(r *storedCommand) bool {
	if r.replayed && r.attempts == 0 {
		return false
	}

	for _, name := range r.ownNames() {
		if id, ok := m.hookIDs[name]; ok {
			original := m.row(r.consumer, id)
			return original != nil && original.dead()
		}
	}

	return false
}

// commitIntake records that an intake's handler has succeeded for c, with its write, if any.
func (m *intakeModel) commitIntake(c command) {
	if !m.cfg.Access.writes() {
		return
	}

	m.debits = append(m.debits, formatDebit(c.source, c.id, c.key))
	m.retained = append(m.retained, c)
}

func (m *intakeModel) runHandler(r *storedCommand, result runResult) {
	if r.crashes >= crashLimit {
		m.counts["dead after crashes"]++
		r.state = inbox.StateDead
		return
	}

	if m.duplicatesCompensated(r) {
		m.counts["duplicate of a compensated message"]++
		m.remove(r)
		return
	}

	m.counts["handler "+string(result)]++
	m.runs = append(m.runs, formatRun(r.storedID, r.key, r.commandContent))

	if result == runIgnored { // the application may regard the error as harmless, so no hook runs
		r.attempts++
		r.state = inbox.StateDead
		return
	}
	if result != runSucceeds {
		m.fail(r, result == runPermanent || m.cfg.DeadLetterTopic)
		return
	}

	m.effects = append(m.effects, r.String())
	r.state = inbox.StateHandled
}

func formatRun(id, key string, content commandContent) string {
	return fmt.Sprintf("%s %q %q", id, key, content)
}

// fail counts an attempt. A death commits the hook, unless the hook is recorded for any of the message's names.
func (m *intakeModel) fail(r *storedCommand, final bool) {
	r.attempts++
	if !final && r.attempts < intakeAttempts {
		return
	}

	r.state = inbox.StateDead
	if m.cfg.WithoutHook {
		return
	}

	if shareName(r.names, m.compensated) {
		m.counts["second death"]++
	} else {
		m.hooks = append(m.hooks, r.String())
	}

	// The intake and the target each record a death that is new to them.
	for _, names := range [][]commandName{r.sourceNames(), r.names[len(r.sourceNames()):]} {
		if shareName(names, m.compensated) {
			continue
		}

		m.compensated = append(m.compensated, names...)
		for _, name := range names {
			m.hookIDs[name] = names[0].id
		}
	}
}

// replay reports whether the dead message r becomes pending.
func (m *intakeModel) replay(r *storedCommand) bool {
	if m.isDuplicate(r) {
		m.counts["replay of a duplicate"]++
		return false
	}

	r.attempts = 0
	r.crashes = 0
	r.replayed = true
	m.store(r)

	return true
}
