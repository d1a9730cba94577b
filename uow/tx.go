package uow

import (
	"context"
	"database/sql"
	"sync"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/connpool"
)

// tx is the state of a transaction that a context carries.
type tx struct {
	work           *UnitOfWork
	conn           Conn
	storeConn      Conn           // conn with schema-qualified table names, or nil; see KeepTables
	firstStoreConn qualifyingConn // backs the first value of stores
	joined         bool
	slot           *connpool.Request // nil unless this is a handler transaction
	// request is like slot, but is also set if the transaction is joined or lent.
	request *connpool.Request
	level   sql.IsolationLevel // LevelDefault if the server or the transaction's owner chose it
	// ownedByTransport is set if the transaction belongs to a transport, such as a watermill-sql
	// subscriber, which may deliver several messages in it.
	ownedByTransport bool
	shared           *tx                             // set if this is one handler's use of a shared transaction; see [Lend]
	lostContextSite  string                          // the call site of Do, if it had lost the context of an enclosing unit of work
	contextRefusal   atomic.Pointer[ambient.Refusal] // a call with this transaction's context was refused
	ambientSession   atomic.Pointer[ambient.Session] // see session
	openSavepoints   atomic.Int32                    // number of open savepoints
	transfers        atomic.Int32                    // see ambient.Unit
	done             atomic.Bool                     // ended; contexts that outlive it can no longer use it

	mu         sync.Mutex
	hooks      []hook
	oneHook    [1]hook // backs hooks, because most transactions have one
	confirm    func(context.Context) (bool, error)
	brokenErr  error // BEGIN or a rollback to a savepoint failed; must not commit
	partialErr error // a multi-step statement failed midway; must not commit until a savepoint undoes it
}
