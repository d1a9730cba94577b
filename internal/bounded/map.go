// Package bounded provides a map with a size limit, for state that is safe to forget.
package bounded

import (
	"cmp"
	"container/list"
	"sync"
	"sync/atomic"
)

// DefaultLimit is the default for [Map.Limit].
const DefaultLimit = 1000

// Map evicts an entry when it is full, by default the least recently set. The zero value is ready to
// use. A Map is safe for concurrent use.
type Map[K, V comparable] struct {
	// Limit is the maximum number of entries. Set it before the first use.
	Limit int
	// EvictRandom evicts a random entry instead of the oldest. Set it if keys recur in the same order, as redelivered
	// messages do. The oldest entry is then always the next to be needed, so a full map would never have it.
	EvictRandom bool

	size    atomic.Int64 // len(entries); lets Get and Delete skip the lock while the map is empty
	mu      sync.Mutex
	entries map[K]entry[V]
	order   list.List // the keys, oldest first
}

type entry[V any] struct {
	value   V
	element *list.Element // in Map.order
}

// Get returns the value of key, and whether there is one.
func (m *Map[K, V]) Get(key K) (value V, found bool) {
	if m.size.Load() == 0 {
		return value, false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	e, found := m.entries[key]
	return e.value, found
}

// Len returns the number of entries.
func (m *Map[K, V]) Len() int { return int(m.size.Load()) }

// Set stores value as the newest entry.
func (m *Map[K, V]) Set(key K, value V) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.entries == nil {
		m.entries = map[K]entry[V]{}
	}

	if old, found := m.entries[key]; found {
		m.order.Remove(old.element)
	} else if len(m.entries) >= cmp.Or(m.Limit, DefaultLimit) {
		m.evict()
	}

	m.entries[key] = entry[V]{value: value, element: m.order.PushBack(key)}
	m.size.Store(int64(len(m.entries)))
}

// evict removes one entry from a full map. The caller holds m.mu.
func (m *Map[K, V]) evict() {
	key := m.order.Front().Value.(K)
	if m.EvictRandom {
		for key = range m.entries { // Go starts each iteration at a random entry
			break
		}
	}
	m.remove(key)
}

// remove deletes the entry of key, which must exist. The caller holds m.mu.
func (m *Map[K, V]) remove(key K) {
	m.order.Remove(m.entries[key].element)
	delete(m.entries, key)
	m.size.Store(int64(len(m.entries)))
}

// DeleteFunc removes the entries whose value matches.
func (m *Map[K, V]) DeleteFunc(matches func(V) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for key, e := range m.entries {
		if matches(e.value) {
			m.remove(key)
		}
	}
}

// Delete removes key.
func (m *Map[K, V]) Delete(key K) { m.deleteIf(key, func(V) bool { return true }) }

// CompareAndDelete removes key if its value is still old.
func (m *Map[K, V]) CompareAndDelete(key K, old V) {
	m.deleteIf(key, func(value V) bool { return value == old })
}

// deleteIf removes key if matches accepts its value. It locks m.mu, and holds it while matches runs.
func (m *Map[K, V]) deleteIf(key K, matches func(V) bool) {
	if m.size.Load() == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if e, found := m.entries[key]; found && matches(e.value) {
		m.remove(key)
	}
}
