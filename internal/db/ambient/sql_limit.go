package ambient

import (
	"context"
	"database/sql"
	"math"
	"sync"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// An ambient database is a *sql.DB whose statements run in the transaction of their context, if there is one. Its
// connections are virtual: they pass each statement to that transaction or to the real pool.

// connLimit replaces database/sql's own enforcement of SetMaxOpenConns on an ambient database, and exempts the calls of
// units of work. database/sql's enforcement could deadlock: a handler locks a row, other requests take all virtual
// connections and wait for that row, and the handler's next statement then waits for a virtual connection.
type connLimit struct {
	mu         sync.Mutex // serializes moveFrom
	statements semaphore  // has a slot for each virtual connection that is running statements

	// prepares limits Prepare separately. GORM makes a handler wait while another request prepares the same statement.
	// If that request had to wait for the semaphore above, whose holders wait for the handler's locks, the deadlock
	// would return.
	prepares semaphore
}

// semaphore admits every call until it has a size.
type semaphore struct{ slots atomic.Pointer[chan struct{}] }

// resize replaces the semaphore with an empty one of n slots. Slots that are already taken do not count against it.
//
// Only [connLimit.moveFrom] calls it, while other calls may hold slots or wait for them.
func (s *semaphore) resize(n int) {
	slots := make(chan struct{}, n)
	s.slots.Store(&slots)
}

// slot is a place in a semaphore. It refers to the channel that it was taken from, so it can be released after a
// resize. It is nil for a call that is not limited.
type slot <-chan struct{}

// release frees the place in the semaphore. It does nothing if s is nil.
func (s slot) release() {
	if s != nil {
		<-s
	}
}

// moveFrom moves the connection limit of virtualDB to l, and leaves virtualDB itself unlimited. virtualDB is the
// ambient database, not the real pool.
//
// [virtualConn.ResetSession] calls it when a connection is reused and virtualDB has a limit, so it runs after each
// SetMaxOpenConns with which the application sets one. A dry run does not call it.
func (l *connLimit) moveFrom(virtualDB *sql.DB) {
	l.mu.Lock()
	defer l.mu.Unlock()

	n := virtualDB.Stats().MaxOpenConnections
	if n == 0 { // a concurrent call has already moved the limit
		return
	}

	l.statements.resize(n)
	l.prepares.resize(n)
	virtualDB.SetMaxOpenConns(0)
	// SetMaxOpenConns(n) had also lowered the idle limit to n. An idle virtual connection holds no real one, so it
	// needs no limit.
	virtualDB.SetMaxIdleConns(math.MaxInt)

	// Raising the limit does not wake the calls that already wait for a virtual connection. database/sql opens
	// connections for them only when a connection is discarded, so discard one.
	go func() {
		if spare, err := virtualDB.Conn(context.Background()); err == nil {
			discard(spare)
		}
	}()
}

// acquire waits for a slot. A call from a unit of work needs none, even with a detached or lost context,
// because the holders of the slots may be waiting for that unit of work's locks.
func (s *semaphore) acquire(ctx context.Context) (slot, error) {
	slots := s.slots.Load()
	// TransactionsKey is set in the context of a unit of work, and also in one from uow.Detach.
	if slots == nil || ctx.Value(txmark.TransactionsKey{}) != nil {
		return nil, nil
	}

	// The call stack reveals a unit of work whose context was not passed on.
	if introspect.InUnitOfWork() {
		return nil, nil
	}

	select {
	case *slots <- struct{}{}:
		return *slots, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
