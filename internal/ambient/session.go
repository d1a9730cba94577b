package ambient

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/conn/txmark"
)

// A transaction has one connection, but code that was written for a pool may use it from several goroutines. A session
// therefore gives each call a turn, which is the exclusive use of that connection.

// Session lets the users of a transaction take turns on its connection. It records a fault, which
// prevents the commit, if their calls could not have the effect that they have on a pool.
type Session struct {
	turn              chan struct{}                     // holds a token during a turn
	conflict          atomic.Pointer[error]             // the first serialization failure or deadlock
	abortedBy         atomic.Pointer[abortingStatement] // the statement that has aborted the PostgreSQL transaction
	suspectedRollback atomic.Pointer[error]             // an error after which SQLite may have rolled back

	// The turn guards these fields.
	reader            Reader               // the result that may still occupy the connection
	open              []*Savepoint         // the server's stack of savepoints, oldest first
	calls             int                  // counts the statements, so that a waiting call can detect a stall
	savepointEnded    chan struct{}        // closed when a savepoint ends; nil unless a call waits for that
	rollbackCallbacks []func()             // announce this turn's rollbacks of savepoints; endTurn calls them
	fault             error                // why the transaction must not commit
	faultIn           *Savepoint           // a rollback to this savepoint, or to its parents, removes the fault
	ended             bool                 // the unit of work has returned, so all further calls fail
	statements        map[string]*sql.Stmt // prepared statements by query; the end of the transaction closes them
}

// NewSession returns the session for a transaction.
func NewSession() *Session { return &Session{turn: make(chan struct{}, 1)} }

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

// takeTurn waits for exclusive use of the connection. If it returns nil, the caller must call endTurn.
func (s *Session) takeTurn(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	select {
	case s.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// endTurn ends a turn, and then runs the callbacks of its rollbacks, which may need another turn.
func (s *Session) endTurn() {
	due := s.rollbackCallbacks
	s.rollbackCallbacks = nil
	<-s.turn
	for _, call := range due {
		call()
	}
}

// wake lets the calls that wait for a savepoint check again.
func (s *Session) wake() {
	if s.savepointEnded != nil {
		close(s.savepointEnded)
		s.savepointEnded = nil
	}
}

// Exclusive calls fn in a turn, without checking whether the transaction can continue, and without making open rows
// free the connection. Package uow uses it to guard its own state of the transaction, and to get the driver's
// transaction. s is nil for a transaction without a session; Exclusive then only calls fn.
func (s *Session) Exclusive(fn func()) {
	if s != nil {
		s.turn <- struct{}{}
		defer s.endTurn()
	}
	fn()
}

// prepareForStatement frees the connection, and returns the reason why the transaction cannot continue, if any.
//
// It also rolls back the savepoints whose contexts are canceled. The caller has the turn.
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

	return s.fault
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

// Borrow calls fn, which sends no statement, while no other code uses the connection.
//
// Rows that were read into memory are decoded through it, because pgx's type map belongs to the connection and is not
// safe for concurrent use. Borrow first makes any open result free the connection.
func (s *Session) Borrow(fn func() error) error {
	s.turn <- struct{}{}
	defer s.endTurn()

	if s.ended {
		return errUsedAfterEnd
	}

	if err := s.freeConnection(context.Background()); err != nil {
		return err
	}

	return fn()
}

// freeConnection makes the result of the previous statement free the connection. The caller has the turn.
func (s *Session) freeConnection(ctx context.Context) error {
	if s.reader == nil {
		return nil
	}

	before := s.abortedBy.Load()
	if err := s.reader.Yield(ctx); err != nil {
		return err
	}

	// Yield reads the remaining rows of an earlier query, and records any failure in abortedBy with the current call
	// site. That site belongs to the call that needs the connection, not to the failed query, so the text is reworded
	// to say so.
	if last := s.abortedBy.Load(); last != before {
		s.abortedBy.Store(&abortingStatement{err: last.err, site: "a query whose rows were still open at " + last.site})
	}

	s.reader = nil
	return nil
}

// failPermanently records a fault that no rollback of a nested transaction removes, and returns err.
func (s *Session) failPermanently(err error) error { return s.fail(err, nil) }

// fail records err as a fault, and returns it. The last argument is the savepoint whose rollback removes the fault, or
// nil for a permanent fault. The session retains only its first fault. If a second one concerns another savepoint, the
// first becomes permanent, because removing it would lose the second.
func (s *Session) fail(err error, in *Savepoint) error {
	if s.fault == nil {
		s.fault = txmark.Unusable(err)
		s.faultIn = in
	} else if in != s.faultIn {
		s.faultIn = nil
	}
	return err
}

// Check is called when a handler or callback has returned. It waits for the running statement, and returns an error if
// the transaction must not commit, for example because a savepoint is still open. Like a statement, it first frees the
// connection and rolls back the canceled savepoints.
//
// If last is set, Check also ends the session, so later calls fail. It is unset if the transaction continues after the
// callback, as a shared one does. Check returns nil if s is nil or has already ended.
func (s *Session) Check(last bool) error {
	if s == nil {
		return nil
	}

	s.turn <- struct{}{}
	defer s.endTurn()

	if s.ended {
		return nil
	}

	err := s.prepareForStatement(noWait)
	if err == nil && len(s.open) > 0 {
		err = errLeftOpen
	}

	s.ended = last
	s.wake()
	return err
}

// noWait is a canceled context. It keeps a [Reader] from waiting for a callback that has returned, and so
// will never close its rows.
var noWait = func() context.Context {
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(ErrOpenRows)
	return ctx
}()
