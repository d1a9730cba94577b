package pauses

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Memory is the in-memory equivalent of [Table]. The zero value is ready to use.
type Memory struct {
	mu      sync.Mutex
	list    []inbox.Pause   // sorted by name
	renamed map[string]bool // the names that were passed to Rename
}

// Pause adds p when the transaction of ctx commits, or immediately if there is none. An existing pause is left
// unchanged. changed reports whether the name was not paused at the time of the call.
func (m *Memory) Pause(ctx context.Context, p inbox.Pause) (changed bool, err error) {
	p = cleanPause(p)
	p.Since = time.Now().UTC()
	changed = !m.isPaused(p.Name)

	m.applyAtCommit(ctx, func() {
		if i, found := m.search(p.Name); !found {
			m.list = slices.Insert(m.list, i, p)
		}
	})

	return changed, nil
}

// Resume removes a pause when the transaction of ctx commits, or immediately if there is none. changed reports whether
// the name was paused at the time of the call.
func (m *Memory) Resume(ctx context.Context, name string) (changed bool, err error) {
	changed = m.isPaused(name)
	m.applyAtCommit(ctx, func() {
		if i, found := m.search(name); found {
			m.list = slices.Delete(m.list, i, i+1)
		}
	})
	return changed, nil
}

// Pauses returns a copy of the committed pauses, sorted by name.
func (m *Memory) Pauses(context.Context) ([]inbox.Pause, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.list), nil
}

// Rename pauses name if former is paused, so that renaming a consumer does not resume it; see [Table.CopyPause]. Only
// the first call with a name has an effect. The pause of former remains, so a later call would otherwise pause a
// consumer again that an operator has resumed.
func (m *Memory) Rename(former, name string) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.renamed[name] {
		return
	}
	if m.renamed == nil {
		m.renamed = map[string]bool{}
	}
	m.renamed[name] = true

	from, paused := m.search(former)
	to, exists := m.search(name)
	if paused && !exists {
		p := m.list[from]
		p.Name = name
		p.Since = time.Now().UTC()
		m.list = slices.Insert(m.list, to, p)
		expireCaches()
	}
}

// applyAtCommit calls apply with m.mu held, and then expires this process's caches. It does so when the transaction of
// ctx commits, so that a rollback leaves the list unchanged, as it would leave a table. If AfterCommit cannot register
// the call, as without a transaction, applyAtCommit makes it immediately.
func (m *Memory) applyAtCommit(ctx context.Context, apply func()) {
	locked := func() {
		defer expireCaches()
		m.mu.Lock()
		defer m.mu.Unlock()
		apply()
	}

	if err := uow.AfterCommit(ctx, locked); err != nil {
		locked()
	}
}

// isPaused reports whether name has a committed pause. The caller must not hold m.mu.
func (m *Memory) isPaused(name string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, found := m.search(name)
	return found
}

// search returns the index that name has or would have in the list, and whether it is paused. The
// caller holds m.mu.
func (m *Memory) search(name string) (int, bool) {
	return slices.BinarySearchFunc(m.list, name, func(p inbox.Pause, name string) int {
		return strings.Compare(p.Name, name)
	})
}
