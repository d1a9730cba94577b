package ambient

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
)

// A transaction has one connection, but code that was written for a pool may use it from several goroutines. A session
// therefore locks that connection for each call. The connection lock is a mutex in this process, not a lock of the
// database.

// Session serializes the calls on a transaction's connection. It becomes rollback-only, which prevents the commit, if
// those calls could not have the effect that they have on a pool.
type Session struct {
	connLock           chan struct{}                     // a mutex whose wait can be canceled
	conflict           atomic.Pointer[error]             // the first serialization failure or deadlock
	abortedBy          atomic.Pointer[abortingStatement] // the statement that has aborted the PostgreSQL transaction
	lastErr            atomic.Pointer[error]             // the latest error of a call
	uncheckedSQLiteErr atomic.Pointer[error]             // an error after which SQLite may have rolled back

	// connLock guards these fields.
	openResult       Reader               // the result that may still occupy the connection
	savepoints       []*Savepoint         // the server's stack of savepoints, oldest first
	statementCount   int                  // counts the statements, so that a waiting call can detect a stall
	savepointEnded   chan struct{}        // closed when a savepoint ends; nil unless a call waits for that
	dueRollbackHooks []func()             // announce the rollbacks of savepoints; unlockConn calls them
	rollbackOnlyErr  error                // why the transaction must not commit
	rollbackOnlyIn   *Savepoint           // a rollback to this savepoint, or to its parents, clears the error
	ended            bool                 // the unit of work has returned, so all further calls fail
	preparedByQuery  map[string]*sql.Stmt // prepared statements by query; the end of the transaction closes them
}

// NewSession returns the session for a transaction.
func NewSession() *Session { return &Session{connLock: make(chan struct{}, 1)} }

// Reader is a result that occupies the connection after its call has returned.
type Reader interface {
	// Yield frees the connection for another statement, or returns an error. It can be called repeatedly.
	Yield(ctx context.Context) error
}

var (
	// ErrEnded is uow.ErrEnded.
	ErrEnded = errors.New("uow: the transaction has already ended")
	// ErrOpenRows is returned by a [Reader] whose rows the caller has not closed.
	ErrOpenRows = txmark.Unusable(errors.New("uow: the rows of a query are still open; close them before the next statement"))

	errUsedAfterEnd = fmt.Errorf("%w; wait for all goroutines that use it before returning", ErrEnded)
	// errConflict is returned for each statement after a conflict. It does not wrap the database's error. Application
	// code that retries on that error would otherwise retry inside the same transaction, whose snapshot cannot change.
	errConflict = txmark.Unusable(errors.New("uow: the unit of work must start again after a conflict with another transaction"))
)

// lockConn waits for exclusive use of the connection. If it returns nil, the caller must call unlockConn.
func (s *Session) lockConn(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	select {
	case s.connLock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// unlockConn unlocks the connection, and then runs the hooks of the savepoints that were rolled back meanwhile. A hook
// may need the lock itself.
func (s *Session) unlockConn() {
	due := s.dueRollbackHooks
	s.dueRollbackHooks = nil
	<-s.connLock
	for _, call := range due {
		call()
	}
}

// wakeSavepointWaiters lets the calls that wait for a savepoint check again.
func (s *Session) wakeSavepointWaiters() {
	if s.savepointEnded != nil {
		close(s.savepointEnded)
		s.savepointEnded = nil
	}
}

// WithConnLock calls fn with the connection locked, without checking whether the transaction can continue, and without
// making open rows free the connection. Package uow uses it to guard its own state of the transaction, and to get the
// driver's transaction. s is nil for a transaction without a session; WithConnLock then only calls fn.
func (s *Session) WithConnLock(fn func()) {
	if s != nil {
		s.connLock <- struct{}{}
		defer s.unlockConn()
	}
	fn()
}

// prepareForStatement frees the connection, and returns the reason why the transaction cannot continue, if any.
//
// It also rolls back the savepoints whose contexts are canceled. The caller holds the connection lock.
func (s *Session) prepareForStatement(ctx context.Context) error {
	if s.ended {
		return errUsedAfterEnd
	}

	if err := s.freeConnection(ctx); err != nil {
		return err
	}

	s.rollBackCanceled(ctx)
	if s.conflict.Load() != nil {
		return errConflict
	}

	return s.rollbackOnlyErr
}

// WithConflict adds the recorded serialization failure or deadlock to err, the final error of a unit of work. The
// callback may have dropped that cause, or seen only errConflict, but Do needs it to decide on a retry. s may be nil.
func (s *Session) WithConflict(err error) error {
	if s == nil || err == nil {
		return err
	}
	if cause := s.conflict.Load(); cause != nil && !errors.Is(err, *cause) {
		return errors.Join(err, *cause)
	}
	return err
}

// WithIdleConn calls fn, which sends no statement, while no other code uses the connection.
//
// Rows that were read into memory are decoded in such an fn, because pgx's type map belongs to the connection and is
// not safe for concurrent use. WithIdleConn first makes any open result free the connection.
func (s *Session) WithIdleConn(fn func() error) error {
	s.connLock <- struct{}{}
	defer s.unlockConn()

	if s.ended {
		return errUsedAfterEnd
	}

	if err := s.freeConnection(context.Background()); err != nil {
		return err
	}

	return fn()
}

// freeConnection makes the result of the previous statement free the connection. The caller holds the connection lock.
func (s *Session) freeConnection(ctx context.Context) error {
	if s.openResult == nil {
		return nil
	}

	before := s.abortedBy.Load()
	if err := s.openResult.Yield(ctx); err != nil {
		return err
	}

	// Yield reads the remaining rows of an earlier query, and records any failure in abortedBy with the current call
	// site. That site belongs to the call that needs the connection, so it must not be reported as the failed query's.
	if after := s.abortedBy.Load(); after != before {
		s.abortedBy.Store(&abortingStatement{err: after.err, site: "a query whose rows were still open at " + after.site})
	}

	s.openResult = nil
	return nil
}

// failPermanently makes the session rollback-only, whatever nested transactions are rolled back later, and returns err.
func (s *Session) failPermanently(err error) error {
	var noSavepoint *Savepoint
	return s.failUntilRollback(err, noSavepoint)
}

// failUntilRollback makes the session rollback-only, and returns err. clearedBy is the savepoint whose rollback
// clears the error, or nil if none does. The session retains only its first error. If a second one concerns another
// savepoint, the first becomes permanent, because removing it would lose the second.
func (s *Session) failUntilRollback(err error, clearedBy *Savepoint) error {
	if s.rollbackOnlyErr == nil {
		s.rollbackOnlyErr = txmark.Unusable(err)
		s.rollbackOnlyIn = clearedBy
	} else if clearedBy != s.rollbackOnlyIn {
		s.rollbackOnlyIn = nil
	}
	return err
}

// FinishCallback is called when a handler or callback has returned. It waits for the running statement, and returns an
// error if the transaction must not commit, for example because a savepoint is still open. Like a statement, it first
// frees the connection and rolls back the canceled savepoints. It returns nil if s is nil or has already ended.
//
// If last is set, FinishCallback also ends the session, so later calls fail. last is false if the transaction continues
// after the callback, as a shared one does.
func (s *Session) FinishCallback(last bool) error {
	if s == nil {
		return nil
	}

	s.connLock <- struct{}{}
	defer s.unlockConn()

	if s.ended {
		return nil
	}

	err := s.prepareForStatement(noWaitContext)
	if err == nil && len(s.savepoints) > 0 {
		err = errLeftOpen
	}

	s.ended = last
	s.wakeSavepointWaiters() // so that the waiting calls notice if the session has ended
	return err
}

// noWaitContext is a canceled context. It keeps a [Reader] from waiting for a callback that has returned, and so
// will never close its rows.
var noWaitContext = func() context.Context {
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(ErrOpenRows)
	return ctx
}()
