//go:build extended

package lifecycle_test

import (
	"slices"
	"strconv"
	"strings"
)

// This file applies the rule of known_id_test.go to intakeModel. An intake and its target are separate consumers. The
// intake compares the messages that it receives, and the target compares them as they are stored.

// reusedCommand is a dead letter whose ID starts with "reused-". No operation selects it, and a bulk replay must skip it.
type reusedCommand struct {
	consumer string
	sent     sentMessage
	step     command // set if only its intake tells it from the original; see isOtherStep
	payload  string  // after any edit
}

func formatReused(payload string) string { return "reused " + strconv.Quote(payload) }

// payloadBytes returns the payload as it is compared, without the difference between nil and empty.
func (c command) payloadBytes() string { return strings.TrimSuffix(c.payload, "nil") }

// asReceived returns c as its intake compares it.
func (c command) asReceived() sentMessage {
	return sentMessage{id: c.id, payload: c.payloadBytes(), key: c.key}
}

// unedited returns r as its producer has sent it. An edit does not change how a message is compared.
func (r *storedCommand) unedited() command {
	c := r.command
	c.payload = r.sentPayload
	return c
}

// asStored returns r as its own consumer compares it.
func (r *storedCommand) asStored() sentMessage {
	names := r.ownNames()
	return sentMessage{id: r.storedID, payload: r.unedited().payloadBytes(), tenant: r.storedTenant, key: names[len(names)-1].key}
}

// originalInIntake returns the message that has the key or else the ID of r in its intake, or nil.
func (m *intakeModel) originalInIntake(r *storedCommand) *command {
	for _, name := range slices.Backward(r.sourceNames()) {
		if holder := m.holder([]commandName{name}); holder != nil {
			original := holder.unedited()
			return &original
		}

		for _, original := range m.retained {
			if slices.Contains(original.sourceNames(), name) {
				return &original
			}
		}
	}

	return nil
}

// displacedInIntake reports whether a different message has the ID of r in its intake.
func (m *intakeModel) displacedInIntake(r *storedCommand) bool {
	original := m.originalInIntake(r)
	return original != nil && !original.asReceived().duplicates(r.unedited().asReceived())
}

// originalInTarget returns the message by which the target judges next, or nil. A dead message reserves nothing, unless
// its hook has committed, or next would replace another step.
func (m *intakeModel) originalInTarget(next *storedCommand) *storedCommand {
	sameID := m.row(throttledConsumer, next.storedID)
	if sameID != nil && sameID.dead() && next.isOtherStep(sameID) {
		return sameID
	}
	if holder := m.holder(next.ownNames()[1:]); holder != nil {
		return holder
	}

	if sameID == nil || !sameID.dead() || m.isCompensated(sameID) {
		return sameID
	}
	return nil
}

// deadCopy returns the target's dead message that c resends, or nil. Its intake finds it even if describe has begun
// to prefix IDs.
func (m *intakeModel) deadCopy(c command) *storedCommand {
	return m.first(func(old *storedCommand) bool {
		isResend := old.unedited().asReceived().duplicates(c.asReceived()) || old.asReceived().duplicates(c.asReceived())
		return old.deadInTarget() && old.source == c.source && old.id == c.id && isResend
	})
}

// isOtherStep reports whether r would be a duplicate of original, which another intake has stored with another payload
// or other metadata. Intakes can store one order for different steps, so their common ID or key proves nothing.
func (r *storedCommand) isOtherStep(original *storedCommand) bool {
	if original.source == r.source || original.source == viaAccept || !original.asStored().duplicates(r.asStored()) {
		return false
	}

	sameMetadata := original.key == r.key && original.tenant == r.tenant && original.trace == r.trace
	return original.unedited().payloadBytes() != r.payloadBytes() || !sameMetadata
}

// storeConflict makes r a "reused-" dead letter, unless the intake accepts reused IDs.
func (m *intakeModel) storeConflict(r *storedCommand, step command) {
	if !m.cfg.AcceptsReuse {
		m.storeReused(r, step)
	}
}

// storeReused adds a "reused-" row for r. It replaces its consumer's row with the same ID, content, tenant and key.
func (m *intakeModel) storeReused(r *storedCommand, step command) {
	row := reusedCommand{consumer: r.consumer, sent: r.asStored(), step: step, payload: r.payloadBytes()}
	m.reused = slices.DeleteFunc(m.reused, func(old reusedCommand) bool {
		return old.consumer == row.consumer && old.sent == row.sent && old.step == row.step
	})
	m.reused = append(m.reused, row)
}
