package recurring

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"time"
	"weak"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// memoryStates holds the schedules of in-memory outboxes, by memoryKey. An entry lives as long as its
// unit of work, so that routers on the same outbox behave like replicas.
var memoryStates sync.Map

type memoryKey struct {
	work     weak.Pointer[uow.UnitOfWork]
	schedule string
}

// InMemory returns the store of one schedule whose outbox is in memory.
func InMemory(work *uow.UnitOfWork, schedule string) Store {
	key := memoryKey{work: weak.Make(work), schedule: schedule}
	m, loaded := memoryStates.LoadOrStore(key, newMemoryState(time.Now))

	// The key refers to the unit of work only weakly, so the entry can be deleted when that is collected.
	if !loaded {
		runtime.AddCleanup(work, func(key memoryKey) { memoryStates.Delete(key) }, key)
	}

	return memoryStore{memoryState: m.(*memoryState), work: work}
}

// memoryState is the stored state of one schedule. It must not refer to its unit of work, which would then never
// be collected.
type memoryState struct {
	clock func() time.Time

	lock             chan struct{}        // guards the fields below; a channel, so that a wait can be canceled
	doneUntil        map[string]time.Time // the progress, by name
	savedDefinitions []definition
}

func newMemoryState(clock func() time.Time) *memoryState {
	return &memoryState{clock: clock, lock: make(chan struct{}, 1), doneUntil: map[string]time.Time{}}
}

// withLock calls fn with the lock held. It returns an error if ctx is canceled while it waits for the lock.
func (m *memoryState) withLock(ctx context.Context, fn func()) error {
	select {
	case m.lock <- struct{}{}:
		defer func() { <-m.lock }()
		fn()
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// memoryStore is the [Store] for an in-memory outbox.
type memoryStore struct {
	*memoryState
	work *uow.UnitOfWork
}

func (m memoryStore) progress(ctx context.Context, name string) (now, done time.Time, err error) {
	err = m.withLock(ctx, func() {
		now = m.clock().UTC()
		done = m.doneUntil[name]
	})
	return now, done, err
}

func (m memoryStore) initProgress(ctx context.Context, name string, done time.Time) error {
	return m.withLock(ctx, func() {
		if m.doneUntil[name].IsZero() {
			m.doneUntil[name] = done
		}
	})
}

// advance holds the lock while fn's transaction runs, as a database holds the row's lock. It moves the progress
// only after the commit, so the ticks of a failed transaction are sent later.
func (m memoryStore) advance(
	ctx context.Context, names []string, first, last time.Time, fn func(context.Context) error,
) (advanced bool, err error) {
	lockErr := m.withLock(ctx, func() {
		overtaken := slices.ContainsFunc(names, func(name string) bool { return !m.doneUntil[name].Before(first) })
		if overtaken {
			return
		}

		err = m.work.Do(ctx, fn)
		if err != nil {
			return
		}

		for _, name := range names {
			m.doneUntil[name] = last
		}
		advanced = true
	})
	if lockErr != nil {
		return false, lockErr
	}

	return advanced, err
}

// definitions ignores the schedule's name, as saveDefinition does, because a memoryState belongs to one schedule.
func (m memoryStore) definitions(ctx context.Context, _ string) (all []definition, err error) {
	err = m.withLock(ctx, func() { all = slices.Clone(m.savedDefinitions) })
	return all, err
}

func (m memoryStore) saveDefinition(ctx context.Context, _ string, d definition) error {
	return m.withLock(ctx, func() {
		isReplaced := func(old definition) bool { return old.progressName == d.progressName }
		m.savedDefinitions = slices.DeleteFunc(m.savedDefinitions, isReplaced)
		m.savedDefinitions = append(m.savedDefinitions, d)
	})
}
