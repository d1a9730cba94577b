package pauses

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Memory is the in-memory equivalent of [Table]. The zero value is ready to use.
type Memory struct {
	// OnEnd behaves like [Table.OnEnd]. It runs after the pause has been deleted.
	OnEnd func(name string, since time.Time)

	mu     sync.Mutex
	byName map[string]inbox.Pause // can include pauses that have ended

	renameMu sync.Mutex      // is held during Rename, so that no call returns before the pause is copied
	renamed  map[string]bool // the names that were passed to Rename
}

// Pause is like [Table.Pause]. It applies p when the transaction of ctx commits, or immediately if there is none.
// changed reports whether p changes the pause that is in effect at the time of the call.
func (m *Memory) Pause(ctx context.Context, p inbox.Pause) (changed bool, err error) {
	p = cleanPause(p)
	p.Until = p.Until.UTC()
	_, changed = combine(m.inEffect(p.Name), p, time.Now())

	atCommit(ctx, func() {
		m.update(p.Name, func(current *inbox.Pause, now time.Time) *inbox.Pause {
			next, _ := combine(current, p, now)
			return next
		})
	})

	return changed, nil
}

// Resume removes a pause when the transaction of ctx commits, or immediately if there is none. changed reports whether
// the name was paused at the time of the call.
func (m *Memory) Resume(ctx context.Context, name string) (changed bool, err error) {
	changed = m.inEffect(name) != nil
	atCommit(ctx, func() {
		m.update(name, func(*inbox.Pause, time.Time) *inbox.Pause { return nil })
	})
	return changed, nil
}

// Pauses returns the committed pauses that are in effect, sorted by name. It deletes those that have ended.
func (m *Memory) Pauses(context.Context) (list []inbox.Pause, err error) {
	m.mu.Lock()
	stored := slices.Collect(maps.Values(m.byName))
	m.mu.Unlock()

	for _, p := range stored {
		if hasEnded(p, time.Now()) {
			m.update(p.Name, unchanged)
		} else {
			list = append(list, p)
		}
	}

	slices.SortFunc(list, func(a, b inbox.Pause) int { return strings.Compare(a.Name, b.Name) })
	return list, nil
}

// Rename pauses name if former is paused, so that renaming a consumer does not resume it; see [Table.CopyPause]. Only
// the first call with a name has an effect. The pause of former remains, so a later call would otherwise pause a
// consumer again that an operator has resumed.
func (m *Memory) Rename(former, name string) {
	m.renameMu.Lock()
	defer m.renameMu.Unlock()

	if m.renamed[name] {
		return
	}
	if m.renamed == nil {
		m.renamed = map[string]bool{}
	}
	m.renamed[name] = true

	if p := m.inEffect(former); p != nil {
		p.Name = name
		_, _ = m.Pause(context.Background(), *p) // cannot fail
	}
}

// inEffect returns a copy of the committed pause of name, or nil if the name is not paused.
func (m *Memory) inEffect(name string) *inbox.Pause {
	m.mu.Lock()
	defer m.mu.Unlock()

	p, found := m.byName[name]
	if !found || hasEnded(p, time.Now()) {
		return nil
	}
	return &p
}

// update is like [Table.update]. It also expires this process's caches.
func (m *Memory) update(name string, decide decision) {
	defer expireCaches()

	m.mu.Lock()
	var stored *inbox.Pause
	if p, found := m.byName[name]; found {
		stored = &p
	}

	next, endedSince := decide.apply(stored, time.Now().UTC())
	if next == nil {
		delete(m.byName, name)
	} else {
		if m.byName == nil {
			m.byName = map[string]inbox.Pause{}
		}
		m.byName[name] = *next
	}
	m.mu.Unlock()

	// OnEnd takes the store's lock, so it runs without m.mu.
	if !endedSince.IsZero() && m.OnEnd != nil {
		m.OnEnd(name, endedSince)
	}
}

// atCommit calls apply when the transaction of ctx commits, so that a rollback leaves the pauses unchanged, as it would
// leave a table. If AfterCommit cannot register the call, as without a transaction, atCommit makes it immediately.
func atCommit(ctx context.Context, apply func()) {
	if err := uow.AfterCommit(ctx, apply); err != nil {
		apply()
	}
}
