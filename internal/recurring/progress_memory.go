package recurring

import (
	"context"
	"runtime"
	"sync"
	"time"
	"weak"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// memories holds the progress of the schedules of in-memory outboxes, by memoryKey. An entry lives
// as long as its unit of work, so that routers on the same outbox behave like replicas.
var memories sync.Map

type memoryKey struct {
	work weak.Pointer[uow.UnitOfWork]
	name string
}

// InMemory returns the progress of a schedule whose outbox is in memory.
func InMemory(work *uow.UnitOfWork, name string) Progress {
	key := memoryKey{weak.Make(work), name}
	m, loaded := memories.LoadOrStore(key, newMemory(time.Now))
	if !loaded {
		runtime.AddCleanup(work, func(key memoryKey) { memories.Delete(key) }, key)
	}
	return m.(*memory).in(work)
}

// memory must not refer to its unit of work, which would then never be collected.
type memory struct {
	clock func() time.Time
	lock  chan struct{} // guards done; held during a transaction, like a row lock
	done  time.Time
}

func newMemory(clock func() time.Time) *memory {
	return &memory{clock: clock, lock: make(chan struct{}, 1)}
}

func (m *memory) in(work *uow.UnitOfWork) Progress { return memoryProgress{m, work} }

func (m *memory) locked(ctx context.Context, fn func() error) error {
	select {
	case m.lock <- struct{}{}:
		defer func() { <-m.lock }()
		return fn()
	case <-ctx.Done():
		return ctx.Err()
	}
}

type memoryProgress struct {
	*memory
	work *uow.UnitOfWork
}

func (m memoryProgress) Read(ctx context.Context) (now, done time.Time, err error) {
	err = m.locked(ctx, func() error {
		if now = m.clock().UTC(); m.done.IsZero() {
			m.done = now.Truncate(time.Second)
		}
		done = m.done
		return nil
	})
	return now, done, err
}

func (m memoryProgress) Advance(ctx context.Context, first, last time.Time, fn func(context.Context) error) (advanced bool, err error) {
	err = m.locked(ctx, func() error {
		if !m.done.Before(first) {
			return nil
		}
		if err := m.work.Do(ctx, fn); err != nil {
			return err
		}
		m.done, advanced = last, true
		return nil
	})
	return advanced, err
}
