// Package activity records what consumers and the outbox have done: message counts over time, and
// the errors of each message's last attempts. It also stores the heartbeats of processes and the deliveries that
// exceed HandleTimeout, and reads the publish errors that are not rejections.
package activity

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file counts events in memory, for the activity that the console shows. Each unit of work has one recorder,
// which [StartRecording] creates and which later writes the counts to the database.

// Kind is an index into [Counts].
type Kind int

// The kinds of events. For the outbox, Processed means published, and Failed means rejected. kindCount is their number.
//
// A message counts as processed only after its handler has committed. Each failed immediate retry counts as failed.
// Skipped duplicates, broker outages, handlers without an inbox and messages that an operator gave up on are not
// counted.
const (
	Processed Kind = iota
	Failed
	Dead
	kindCount
)

// Counts holds a number of events for each [Kind].
type Counts [kindCount]int64

// Plus returns the sum of c and other.
func (c Counts) Plus(other Counts) Counts {
	for kind, n := range other {
		c[kind] += n
	}
	return c
}

// maxNames limits the memory of a process whose consumer names come from external input.
const maxNames = 2000

// Count counts n events of the consumer name, or of the outbox if name is empty, and schedules a write of the counts.
// It runs for every message, so it does not wait for the database. It does nothing if work is nil, or if
// [StartRecording] has not been called for work.
func Count(work *uow.UnitOfWork, name string, kind Kind, n int64) {
	found, ok := recorders.Load(work)
	if !ok {
		return
	}

	r := found.(*recorder)
	if t := r.tallies.getOrAdd(name); t != nil {
		t[kind].Add(n)
		r.scheduleWrite()
	}
}

// boxOf returns whether a name that was passed to [Count] belongs to the inbox or the outbox.
func boxOf(name string) storage.Box {
	if name == "" {
		return storage.Outbox
	}
	return storage.Inbox
}

// tally holds the events of one name that its recorder has not yet taken for a write.
type tally [kindCount]atomic.Int64

// tallies holds the counters by name. The map is copied on write, so that counting takes no lock.
type tallies struct {
	mu     sync.Mutex
	byName atomic.Pointer[map[string]*tally]
}

// all returns the current map, which must not be modified. It is nil before the first count.
func (ts *tallies) all() map[string]*tally {
	if all := ts.byName.Load(); all != nil {
		return *all
	}
	return nil
}

// getOrAdd returns the counters of a name, and adds them if the name is new. It returns nil if there are too many names
// or the name is invalid. All names are written in one statement, so a name that the database rejects would fail
// every write.
func (ts *tallies) getOrAdd(name string) *tally {
	known := ts.all()
	if t := known[name]; t != nil {
		return t
	}
	if len(known) >= maxNames || inbox.TextFault(name, inbox.MaxID) != "" {
		return nil
	}

	ts.mu.Lock()
	defer ts.mu.Unlock()

	// Another call may have added name between the lookup above and the lock, and may already have counted in it. The
	// new entry is therefore created first, so that maps.Copy replaces it with the existing one.
	all := map[string]*tally{name: {}}
	maps.Copy(all, ts.all())
	ts.byName.Store(&all)
	return all[name]
}

// takeAndReset returns the counts and sets them to zero. [recorder.flush] calls it for each tally on every flush.
func (t *tally) takeAndReset() (c Counts) {
	for kind := range c {
		c[kind] = t[kind].Swap(0)
	}
	return c
}
