//go:build extended

package lifecycle_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// applyRuns records new handler runs. Each id and each idempotency key has at most one effect.
func (m *model) applyRuns(runs []run) error {
	for ; m.checked < len(runs); m.checked++ {
		if err := m.checkMessage(runs[m.checked]); err != nil {
			return err
		}
		r := m.record(idOf(runs[m.checked].msg))
		r.keyKnown = r.open
	}

	for n, run := range runs {
		if !run.committed || m.applied[n] {
			continue
		}

		r := m.record(idOf(run.msg))
		id := m.id(r)
		key := m.key(r, body(run.msg.Payload))
		switch {
		case r.canceled:
			return fmt.Errorf("canceled: %s has an effect", r.id)
		case m.handled[id]:
			return fmt.Errorf("doubled: %s has a second effect", r.id)
		case m.handled[key]:
			return fmt.Errorf("doubled: %s is the second effect of key %s", r.id, key.key)
		case !r.open:
			return fmt.Errorf("doubled: %s has an effect after it was handled, removed or made a duplicate", r.id)
		}

		m.applied[n] = true
		m.handled[id] = true
		m.handled[key] = true
		m.covered[id] = true
		m.covered[key] = true
		r.effects = r.effects + 1
		r.effectRun = n + 1
		r.close()
	}

	return nil
}

// checkMessage requires that every try shows the handler the message as it arrived, or as it was edited.
func (m *model) checkMessage(got run) error {
	msg := got.msg
	r := m.record(idOf(msg))
	if r == nil {
		return fmt.Errorf("changed: unknown message %s with metadata %q", msg.UUID, msg.Metadata)
	}
	if !slices.Contains(r.bodies, body(msg.Payload)) {
		return fmt.Errorf("changed: %s has payload %q, want one of %q", r.id, msg.Payload, r.bodies)
	}
	if got.tenant != r.tenant || m.cfg.bareName(got.topic) != m.id(r).consumer {
		return fmt.Errorf("misrouted: %s reached the handler of %s with tenant %q", r.id, got.topic, got.tenant)
	}
	if r.viaAccept && msg.UUID == r.id && maps.Equal(msg.Metadata, r.forAccept(false).Metadata) {
		return nil // accepted messages are addressed by consumer, not by topic
	}

	switch want := r.forBroker(*m.cfg); {
	case !r.viaBroker || !maps.Equal(msg.Metadata, want.Metadata):
		return fmt.Errorf("changed: %s has metadata %q", r.id, msg.Metadata)
	case msg.UUID != want.UUID:
		return fmt.Errorf("changed: %s has UUID %q, want %q", r.id, msg.UUID, want.UUID)
	case len(msg.Payload) == 0 && msg.Payload != nil:
		return fmt.Errorf("changed: %s has an empty payload, want nil", r.id)
	case got.topic != r.topic:
		return fmt.Errorf("misrouted: %s of topic %s reached the handler of %s", r.id, r.topic, got.topic)
	}

	return nil
}

// checkIdle must hold eventually: all due messages have run, no message is lost, and committed output is published.
func (m *model) checkIdle(s snapshot) error {
	queued := slices.Concat(s.waiting, s.pending)
	for _, due := range queued {
		blocks := func(head row) bool {
			first := m.record(head.id)
			second := m.record(due.id)
			ahead := head.seq < due.seq
			behindOriginal := due.extra && first == second && first.order != ""
			return head.backoff && ahead && (behindOriginal || m.sameQueue(first, second)) && !m.mustYield(head, due, s)
		}

		if !due.backoff && !m.isPaused(m.record(due.id)) && !slices.ContainsFunc(queued, blocks) {
			return fmt.Errorf("stuck: %s is due, but is not delivered", due.id)
		}
	}

	if s.busy {
		return errors.New("stuck: a delivery does not finish")
	}

	for _, r := range m.records {
		if r.open && !r.visible(s) && !m.duplicate(r) && !m.keyReserved(r, s) && !m.keyCompensated(r, s) {
			return fmt.Errorf("lost: %s is not handled, pending, waiting or dead", r.id)
		}
		if published := s.output[r.id]; m.cfg.Output && m.pausedOutput == nil && (published < r.effects || (published > 0 && r.effects == 0)) {
			return fmt.Errorf("output: %s has %d effects and %d published messages", r.id, r.effects, published)
		}
	}

	return nil
}

// visible reports whether an operator can find the message. An accepted message on the dead-letter topic must also be stored.
func (r *record) visible(s snapshot) bool {
	return s.stored(r.id) || (!r.accepted && s.deadLetters[r.id] > r.deadLetters)
}

// keyReserved reports whether r duplicates a visible message that took their idempotency key through Accept, a replay or a lease.
func (m *model) keyReserved(r *record, s snapshot) bool {
	for _, other := range m.records {
		reserves := other.viaAccept || other.replayed || m.cfg.Mode == "leased"
		if r.accepted || !reserves || !other.queued || !other.visible(s) {
			continue
		}

		for _, own := range r.bodies {
			if slices.ContainsFunc(other.bodies, func(b body) bool { return m.key(other, b) == m.key(r, own) }) {
				return true
			}
		}
	}

	return false
}

// checkOrder requires that no message took effect while an earlier message of its ordering key was queued.
func (m *model) checkOrder(s snapshot) error {
	for _, r := range m.records {
		for _, earlier := range m.records {
			if r.effectRun == 0 || !m.sameQueue(earlier, r) || earlier.position.to >= r.position.from || m.mayYield(earlier, r) {
				continue
			}
			if earlier.effectRun > r.effectRun || (earlier.queued && s.queued(earlier.id) && !m.duplicate(earlier)) {
				return fmt.Errorf("reordered: %s overtook %s", r.id, earlier.id)
			}
		}
	}

	return nil
}
