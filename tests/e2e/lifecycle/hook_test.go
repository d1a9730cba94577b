//go:build extended

package lifecycle_test

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// hookRun is one call of the dead hook.
type hookRun struct {
	dead      inbox.Dead
	committed bool
}

func (a *application) deadHook() middleware.DeadHook {
	if !a.cfg.DeadHook {
		return nil
	}

	return func(ctx context.Context, dead inbox.Dead) (err error) {
		a.mu.Lock()
		id := dead.Metadata["id"]
		n := len(a.hooks)
		a.hooks = append(a.hooks, hookRun{dead: dead})

		fails := a.hookFaults[id] != 0
		if fails {
			a.hookFaults[id]--
		}
		a.mu.Unlock()

		// The hook writes before it fails, so that a missing rollback shows as an effect.
		err = writeEffect(ctx, ^n)
		if err == nil && fails {
			return failure(id)
		}

		return err
	}
}

// setHookFault makes the next calls of the hook fail for a message. A negative number means every call.
func (a *application) setHookFault(id string, calls int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.hookFaults[id] = calls
}

// checkHooks requires that the hook commits once for a message that dies, and not for other messages.
func (m *model) checkHooks(s snapshot) error {
	for n, hook := range s.hooks {
		if !hook.committed || m.applied[^n] {
			continue
		}

		r := m.record(hook.dead.Metadata["id"])
		id := m.id(r)
		key := m.id(r)
		if hook.dead.IdempotencyKey != "" && !slices.Contains(s.rejected, r.id) { // the key of a rejected message is an estimate
			key = identity{consumer: id.consumer, tenant: hook.dead.Tenant, key: hook.dead.IdempotencyKey}
		}

		switch {
		case m.compensated[id], m.compensated[key]:
			return fmt.Errorf("doubled: the hook of %s has a second effect", r.id)
		case !m.overlapped && !s.dead.has(r.id):
			return fmt.Errorf("hook: it has an effect for %s, which is not dead", r.id)
		}

		m.applied[^n] = true
		m.compensated[id] = true
		m.compensated[key] = true
	}

	for _, row := range s.dead {
		r := m.record(row.id)
		covers := func(hook hookRun) bool {
			other := m.record(hook.dead.Metadata["id"])
			sameKey := m.id(other).consumer == m.id(r).consumer && other.tenant == r.tenant && hook.dead.IdempotencyKey != "" &&
				slices.Contains(r.keys, hook.dead.IdempotencyKey)
			return hook.committed && (other == r || sameKey)
		}

		if m.cfg.DeadHook && !r.givenUp && !slices.ContainsFunc(s.hooks, covers) && !m.protected(r, s) {
			return fmt.Errorf("hook: %s is dead, but the hook has no effect", r.id)
		}
	}

	return nil
}

// protected reports whether B14 forbids the hook of a rejected message, because its key is processed or accepted,
// or has run the hook. So does a missing key, which the middleware might have provided.
func (m *model) protected(r *record, s snapshot) bool {
	consumer := m.id(r).consumer
	return slices.Contains(s.rejected, r.id) && m.cfg.IdempotencyKeys && slices.ContainsFunc(r.keys, func(key string) bool {
		accepted := func(other *record) bool {
			return other != r && other.viaAccept && m.id(other).consumer == consumer && other.tenant == r.tenant && slices.Contains(other.keys, key)
		}
		compensated := func(hook hookRun) bool {
			return hook.committed && m.id(m.record(hook.dead.Metadata["id"])).consumer == consumer && hook.dead.Tenant == r.tenant && hook.dead.IdempotencyKey == key
		}
		processed := m.covered[identity{consumer: consumer, tenant: r.tenant, key: key}]
		return key == "" || processed || slices.ContainsFunc(m.records, accepted) || slices.ContainsFunc(s.hooks, compensated)
	})
}

// purgeHooks forgets the hooks' effects, except those of messages that are still stored.
func (m *model) purgeHooks(stored func(id string) bool) {
	maps.DeleteFunc(m.compensated, func(id identity, _ bool) bool { return !stored(id.id) })
}

// checkAttempts requires that the attempt numbers of a step continue the failure counts from before it.
func (m *model) checkAttempts(before snapshot, runs []run) error {
	previous := map[string]int{}
	nacked := map[string]bool{}
	for _, run := range runs {
		id := idOf(run.msg)
		least := before.failures[id] + 1
		most := before.failures[id] + 1

		if before.dead.has(id) { // a replay resets the count that an overlapping delivery has left
			least = 1
		}

		if n, again := previous[id]; again {
			least = n
			most = n + 1
			if nacked[id] { // a nack spends no attempt
				most = n
			}
		}

		switch {
		case m.overlapped:
			least = 1
			most = run.attempt
		case m.cfg.Rejects: // a rejected delivery counts without running the handler
			most = run.attempt
		}

		previous[id] = run.attempt
		nacked[id] = run.nacked

		if run.attempt < least || run.attempt > most {
			return fmt.Errorf("attempt: %s ran as attempt %d, want %d to %d", id, run.attempt, least, most)
		}
	}

	return nil
}
