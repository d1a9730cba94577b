package ambient

import (
	"context"
	"database/sql"
	"math"
	"sync"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/txmark"
)

// limit replaces database/sql's own enforcement of SetMaxOpenConns on an ambient database, and exempts the calls of
// units of work. Otherwise calls that wait for a handler's row locks could hold all virtual connections. The handler's
// next statement would wait for one of those, and neither side could continue.
type limit struct {
	mu         sync.Mutex
	statements semaphore

	// prepares limits Prepare separately. GORM makes a handler wait if another request is already preparing the same
	// statement. If that request needed a slot of statements, the handler would wait for those slots indirectly.
	prepares semaphore
}

// semaphore admits every call until it has a size.
type semaphore struct{ slots atomic.Pointer[chan struct{}] }

func (s *semaphore) resize(n int) {
	slots := make(chan struct{}, n)
	s.slots.Store(&slots)
}

// slot is a place in a semaphore. It refers to the channel that it was taken from, so it can be released after a
// resize. It is nil for a call that is not limited.
type slot <-chan struct{}

func (s slot) release() {
	if s != nil {
		<-s
	}
}

// takeFrom moves the connection limit of db to l, and leaves db itself unlimited.
func (l *limit) takeFrom(db *sql.DB) {
	l.mu.Lock()
	defer l.mu.Unlock()

	n := db.Stats().MaxOpenConnections
	if n == 0 {
		return
	}

	l.statements.resize(n)
	l.prepares.resize(n)
	db.SetMaxOpenConns(0)
	db.SetMaxIdleConns(math.MaxInt)

	// Raising the limit does not wake the calls that already wait for a virtual connection. database/sql opens
	// connections for them only when a connection is discarded, so discard one.
	go func() {
		if spare, err := db.Conn(context.Background()); err == nil {
			discard(spare)
		}
	}()
}

// acquire waits for a slot. A call from a unit of work needs none, even with a detached or lost context,
// because the holders of the slots may be waiting for that unit of work's locks.
func (s *semaphore) acquire(ctx context.Context) (slot, error) {
	slots := s.slots.Load()
	if slots == nil || ctx.Value(txmark.Carried{}) != nil { // a unit of work may wait for a detached call too
		return nil, nil
	}

	if inUnit, _ := introspect.Enclosing(); inUnit {
		return nil, nil
	}

	select {
	case *slots <- struct{}{}:
		return *slots, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
