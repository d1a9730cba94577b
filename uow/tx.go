package uow

import (
	"context"
	"database/sql"
	"sync"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
)

// tx is the state of a transaction that a context carries.
type tx struct {
	work *UnitOfWork
	conn Conn

	// storeConn is conn with schema-qualified table names. It is nil until [UnitOfWork.KeepTables] sets it.
	storeConn Conn
	// firstStoreConn holds the first value of storeConn, which saves an allocation.
	firstStoreConn qualifyingConn

	// joined is set if the caller of [UnitOfWork.Join] owns the transaction.
	joined bool

	// poolSlot is the share of the pool to release at the end. It is nil unless Do began the transaction for a handler.
	poolSlot *connpool.Request

	// handlerRequest identifies the handler and its logger, for warnings. Unlike poolSlot, it is also set if the
	// transaction is joined or lent, when this value has no share of the pool to release.
	handlerRequest *connpool.Request

	// level is LevelDefault if the server or the transaction's owner chose the isolation level.
	level sql.IsolationLevel

	// ownedByTransport is set if the transaction belongs to a transport, such as a watermill-sql
	// subscriber, which may deliver several messages in it.
	ownedByTransport bool
	// sharedTx is the real transaction, if this value is only one handler's use of it; see [internalAPI.Lend].
	sharedTx *tx

	// lostContextSite is the call site of Do, if that call lacked the context of an enclosing unit of work. The
	// transaction would commit separately, so an ambient database rejects its calls with an error that names this
	// site.
	lostContextSite string
	// hasPlainParent is set if the context of Do neither carried a transaction nor came from [Detach].
	hasPlainParent bool

	// rejectedCall is set if the library has rejected a call with this transaction's context, and watch finds the
	// rejected calls without it. The transaction then fails, even if the caller ignores the error.
	rejectedCall atomic.Pointer[ambient.Rejection]
	watch        ambient.Watch

	// uses lets the stages inspect the callers that use a handler's transaction. Every way of using it must call Note.
	uses txmark.Uses

	// In a dry run, these two decide whether an outgoing message commits separately; see usedOnlyDryRun.
	usedDryRun        atomic.Bool // a write to the dry run's database has had this transaction's context
	usedByApplication atomic.Bool // the application may have run statements in this transaction

	// ambientSession lets only one goroutine at a time use the connection. It is nil unless the pool has an ambient
	// database. Read it through the method session, because only the real transaction has it if sharedTx is set.
	ambientSession atomic.Pointer[ambient.Session]

	sent knownid.Sent // see [internalAPI.Sent]

	openSavepoints atomic.Int32 // of nested calls of Do, and of Join
	openTransfers  atomic.Int32 // pgx batches and copies in progress; counted only in a dry run
	ended          atomic.Bool  // the transaction has ended, so contexts that outlive it cannot use it

	mu            sync.Mutex // guards hooks and confirmCommit
	hooks         []hook
	oneHook       [1]hook                             // backs hooks, because most transactions have one
	confirmCommit func(context.Context) (bool, error) // set by [internalAPI.Confirm]

	// brokenErr is set if BEGIN or a rollback to a savepoint has failed. The transaction must not commit.
	brokenErr error
	// partialStatementErr is set if a multi-step statement has failed midway. The transaction must not commit,
	// unless a rollback to a savepoint undoes that statement.
	partialStatementErr error
}
