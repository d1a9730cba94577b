package ambient

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
)

// This file runs a single call in a shared transaction. The call first waits for the session's connection lock. A call
// that cannot have the effect that it would have on a pool fails the session: the session becomes rollback-only, so the
// transaction cannot commit even if the caller ignores the error.

// Scope is the part of a transaction to which a call belongs. The zero value stands for the pool.
type Scope struct {
	Session   *Session
	Tx        Transaction
	Savepoint *Savepoint // nil at the top level
	// Observer is set instead of the other fields in a dry run (uow.DryRun), in which every call runs on the pool. It
	// logs what would differ in the transaction.
	Observer *Observer
}

// StallTimeout is how long a call waits for other code that holds the transaction but runs no statement.
// That code may be waiting for the call.
const StallTimeout = 10 * time.Second

var (
	errTransactionControl = errors.New("uow: a statement cannot begin or end a transaction inside a unit of work; use the database's BeginTx or Begin method")
	errInterleaved        = errors.New("uow: a transaction that overlaps other work in the same unit of work was passed to another goroutine; begin it in the goroutine that uses it")
	errStalled            = fmt.Errorf("uow: another goroutine has left its transaction or nested Do idle for %s in the same unit of work; "+
		"end it before waiting for other goroutines, or let them use it", StallTimeout)
)

// Run runs a statement of the application with the connection locked. fn receives the driver's transaction. If the
// statement leaves rows open, fn returns them as a Reader; otherwise it returns nil.
func (s Scope) Run(ctx context.Context, statement Statement, fn func(native any) (Reader, error)) error {
	session := s.Session
	return s.Use(ctx, statement.Kind, func() (Reader, error) {
		// A COMMIT or ROLLBACK of the application would end the unit of work's transaction, with its inbox row.
		if statement.Kind == TransactionControl {
			return nil, s.reject(ctx, errTransactionControl)
		}

		// The application can use savepoints in its own SQL. Its ROLLBACK TO must not undo what other code has written
		// since the SAVEPOINT, because that write would survive on a pool.
		s.Savepoint.recordSQLSavepoint(statement)
		if s.Savepoint.wouldUndoForeignWrite(statement) {
			return nil, session.failPermanently(ErrForeignWrite)
		}
		if s.interleaves(statement) {
			return nil, s.reject(ctx, errInterleaved)
		}

		native, err := s.Tx.Native()
		if err != nil {
			return nil, err
		}

		reader, err := fn(native)

		// The application's own ROLLBACK TO has made an aborted transaction usable again.
		if err == nil && statement.Kind == RollbackToSavepoint {
			session.clearAbortingStatement()
		}

		if err != nil && ctx.Err() != nil {
			// Canceling a running statement can end the whole transaction. SQLite, for example, rolls it back, and
			// would commit each further statement separately. The cause is not wrapped, because the unit of work
			// itself was not canceled.
			canceledErr := fmt.Errorf("uow: the transaction cannot continue, because a statement was canceled while it ran (%s)", ctx.Err().Error())
			_ = session.failPermanently(canceledErr) // this call still returns the statement's own error
		}

		return reader, s.RecordError(err)
	})
}

// reject fails the session because of a call that no unit of work allows. The caller holds the connection lock.
//
// ErrForeignWrite is not such a case. The rollback that causes it usually follows a failure of the handler, which keeps
// its dead hook.
func (s Scope) reject(ctx context.Context, reason error) error {
	return s.Session.failPermanently(s.Tx.Reject(ctx, reason))
}

// interleaves reports whether statement is a write that could mix with the writes of another transaction of the
// application. Suppose that one goroutine begins two transactions, and passes each to a worker. A goroutine does not
// wait for its own savepoints, so both are open together, and no row lock keeps the workers apart.
//
// interleaves recognizes that case by two signs: other code has run inside the savepoint, and the writing goroutine did
// not begin it. The rule concerns only the application's transactions, not the savepoint of a Do or Join.
func (s Scope) interleaves(statement Statement) bool {
	sp := s.Savepoint
	if sp == nil || sp.Callback {
		return false
	}

	overlapsOtherWork := sp.foreignWrites > 0
	return overlapsOtherWork && statement.Kind != Read && sp.goroutine != goroutineID()
}

// RecordError returns the error of a statement or its rows. After a serialization failure or a deadlock, it
// makes the whole unit of work fail, because a savepoint cannot renew the snapshot or free earlier locks.
//
// RecordError also records the error for [Session.Explain]. Without a session, it only shows the error to the Observer
// of a dry run, if there is one.
func (s Scope) RecordError(err error) error {
	if err == nil || s.Session == nil {
		return s.Observer.Result(err)
	}
	if s.Tx.Conflicts(err) {
		cause := err
		s.Session.conflict.CompareAndSwap(nil, &cause) // retains the first conflict; prepareForStatement then fails
	}
	return s.Session.recordResult(err)
}

// Use calls fn with exclusive use of the connection, unless the transaction can no longer continue. kind
// describes fn's statement. If fn returns a Reader, the next statement first makes it free the connection.
func (s Scope) Use(ctx context.Context, kind Kind, fn func() (Reader, error)) (err error) {
	session := s.Session
	if err := s.lockConnAfterOtherSavepoints(ctx); err != nil {
		return err
	}
	defer session.unlockConn()

	if err := s.Tx.Ended(); err != nil {
		return err
	}

	if err := session.prepareForStatement(ctx); err != nil {
		// The transaction stays usable, because the caller can repeat its statement after the batch or copy.
		if errors.Is(err, ErrBusy) {
			txmark.RecordRefusal(ctx)
		}
		return err
	}

	if err := s.failIfSQLiteRolledBack(ctx); err != nil {
		return err
	}

	// A transaction that the application began is unusable after its end. The context of a nested Do
	// stays usable, because it can outlive its savepoint.
	if s.inApplicationTx() && s.Savepoint.ended {
		return sql.ErrTxDone
	}

	s.recordInOpenSavepoints(kind)
	session.statementCount++
	session.openResult, err = fn()
	return session.recordResult(err)
}

// inApplicationTx reports whether the call belongs to a transaction that the application has begun, as opposed to the
// top level or the callback of a Do or Join.
func (s Scope) inApplicationTx() bool { return s.Savepoint != nil && !s.Savepoint.Callback }

// recordInOpenSavepoints records for each open savepoint whether its rollback would undo the statement as its own work,
// or as a foreign write, which is the work of other code. On the server, a statement runs inside every open savepoint.
// The caller holds the connection lock.
func (s Scope) recordInOpenSavepoints(kind Kind) {
	mayWrite := kind != Read

	for _, sp := range s.Session.savepoints {
		switch {
		case sp.contains(s.Savepoint):
			sp.mayHaveWritten = sp.mayHaveWritten || mayWrite
		case mayWrite, s.inApplicationTx(): // a read in a transaction may take locks, which a rollback frees
			sp.foreignWrites++
		}
	}
}

// AfterOtherSavepoints calls fn when no other goroutine has a savepoint open, or when that wait has failed the session.
//
// Package uow registers after-commit callbacks through it, because the rollback of another goroutine's savepoint would
// drop them.
func (s Scope) AfterOtherSavepoints(fn func()) {
	if s.lockConnAfterOtherSavepoints(context.Background()) == nil {
		defer s.Session.unlockConn()
	}
	fn()
}

// lockConnAfterOtherSavepoints locks the connection once no other goroutine's savepoint is in the way. On a pool, row
// locks would keep the transactions of different goroutines apart. Here they share a connection and thus its locks, so
// they must run one after another.
//
// If it returns nil, the caller must call unlockConn. If the wait stalls for StallTimeout, it fails the session.
func (s Scope) lockConnAfterOtherSavepoints(ctx context.Context) error {
	session := s.Session
	var goroutine uint64
	countAtTimeout := -1 // session.statementCount before the last wait that timed out

	for {
		if err := session.lockConn(ctx); err != nil {
			return err
		}

		// An ended session rejects every statement, so there is no reason to wait.
		if session.ended || !s.isBehindOtherSavepoint(&goroutine) {
			return nil
		}

		// No statement has run during a whole timeout, so the other goroutine may be waiting for this one.
		if countAtTimeout == session.statementCount {
			defer session.unlockConn()
			return s.reject(ctx, errStalled)
		}

		// The session closes this channel when a savepoint ends. Wait without the lock, which the other goroutine needs.
		if session.savepointEnded == nil {
			session.savepointEnded = make(chan struct{})
		}

		savepointEnded := session.savepointEnded
		countBeforeWait := session.statementCount
		session.unlockConn()

		select {
		case <-savepointEnded:
		case <-ctx.Done(): // lockConn returns the error in the next iteration
		case <-time.After(StallTimeout):
			countAtTimeout = countBeforeWait
		}
	}
}

// isBehindOtherSavepoint reports whether another goroutine has an open savepoint that is newer than the savepoint of s.
// The caller's statement would run inside that savepoint, and be undone by its rollback. The argument caches the ID of
// the calling goroutine, which is costly to read; 0 means that it has not been read.
func (s Scope) isBehindOtherSavepoint(goroutine *uint64) bool {
	for _, sp := range slices.Backward(s.Session.savepoints) {
		// The search runs from the newest savepoint, and stops at the first that contains the call.
		if sp.contains(s.Savepoint) {
			return false
		}
		if s.Session.rollbackOnlyErr != nil { // the call is going to fail anyway
			return false
		}
		// An ended savepoint cannot roll back any more, and Use rolls back a canceled one before the statement.
		if sp.ended || sp.isCanceled() {
			continue
		}

		if *goroutine == 0 {
			*goroutine = goroutineID()
		}
		if sp.goroutine != *goroutine {
			return true
		}
	}

	return false
}
