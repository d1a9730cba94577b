//go:build extended

package lifecycle_test

import (
	"fmt"
	"slices"
)

// A message is compensated if its dead hook has committed and its dead letter still exists. The inbox then skips the
// messages with its id or idempotency key.

// hookKey returns the idempotency key for which the hook of r has run, or the id of r if there was none.
func (m *model) hookKey(r *record, hook hookRun) identity {
	if hook.dead.IdempotencyKey == "" {
		return m.id(r)
	}
	return identity{consumer: m.id(r).consumer, tenant: hook.dead.Tenant, key: hook.dead.IdempotencyKey}
}

// compensatedIn returns the messages that are certainly compensated, by their ids and keys.
func (m *model) compensatedIn(s snapshot) map[identity]*record {
	found := map[identity]*record{}
	for _, hook := range s.hooks {
		r := m.record(hook.dead.Metadata["id"])
		if !hook.committed || !s.dead.has(r.id) {
			continue
		}

		for _, name := range []identity{m.id(r), m.hookKey(r, hook)} {
			if m.compensated[name] { // otherwise a purge may have deleted the hook's record
				found[name] = r
			}
		}
	}

	return found
}

// keyCompensated reports whether r may have been skipped, because another message with its idempotency key was
// compensated during the current step.
func (m *model) keyCompensated(r *record, s snapshot) bool {
	return slices.ContainsFunc(s.hooks, func(hook hookRun) bool {
		original := m.record(hook.dead.Metadata["id"])
		wasDead := s.dead.has(original.id) || original.wasDead
		sameKey := slices.ContainsFunc(r.bodies, func(b body) bool { return m.key(r, b) == m.hookKey(original, hook) })
		return hook.committed && original != r && wasDead && sameKey
	})
}

// checkCompensated requires that only a replay gives an effect to a compensated message or its duplicate. It also
// requires that only an edit makes a redelivery differ from the dead letter.
func (m *model) checkCompensated(s snapshot) error {
	for _, r := range m.records {
		if r.effectRun == 0 || r.revived {
			continue
		}

		if m.refunded[m.id(r)] != nil {
			return fmt.Errorf("refunded: %s has an effect after its hook, without a replay", r.id)
		}

		original := m.refunded[m.key(r, body(s.runs[r.effectRun-1].msg.Payload))]
		if original != nil && !original.revived && s.dead.has(original.id) {
			return fmt.Errorf("refunded: %s has an effect after the hook of its duplicate %s", r.id, original.id)
		}
	}

	for _, row := range s.reused {
		if !m.record(row.id).edited {
			return fmt.Errorf("reused: %s has a second dead letter, although its payload has never changed", row.id)
		}
	}

	return nil
}
