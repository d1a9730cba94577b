package ambient

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
)

// This file implements the nested transactions of a session. A foreign write is one that other code made while a
// savepoint was open: a rollback to that savepoint undoes it, although its author has seen it succeed.

// Savepoint is a transaction that the application began inside a unit of work, or the callback of a nested Do or a
// Join.
//
// Calls of other goroutines wait until the savepoint ends, unless they are made through it. One goroutine, however, can
// begin savepoint A, then an unrelated savepoint B, and end A first. The server keeps both on a stack, so ending A
// would end B too. The RELEASE of A is therefore delayed until B has ended. A rollback of A cannot be delayed: it
// undoes B and any other foreign write, and so makes the session rollback-only.
type Savepoint struct {
	SavepointOptions
	session   *Session
	tx        Transaction
	parent    *Savepoint
	name      string
	takeHooks func() (call func()) // removes the commit and rollback callbacks registered since Begin
	goroutine uint64               // the ID of the goroutine that began it; 0 if Outermost

	// The session's connection lock guards these fields.
	foreignWrites               int            // counts the foreign writes that a rollback would undo
	foreignWritesAtSQLSavepoint map[string]int // foreignWrites at each SAVEPOINT statement of the application, by name
	mayHaveWritten              bool           // a statement of this savepoint or its children may have written
	ended                       bool
}

// SavepointOptions configures [Scope.Begin].
type SavepointOptions struct {
	// Until rolls back the savepoint when it is canceled, as database/sql does. It may be nil.
	Until context.Context
	// ReadOnly is set if the application has declared that it will not write.
	ReadOnly bool
	// Callback is set for the savepoint of a Do or Join.
	Callback bool
	// Outermost is set for the savepoint of a Join, which contains every call. The session ends with it.
	Outermost bool
}

var (
	// ErrForeignWrite keeps the transaction from committing after a rollback that undid more than its own writes.
	ErrForeignWrite = errors.New("uow: the unit of work must fail, because the rollback of a nested transaction also undid a write, message or transaction that was not part of it; " +
		"roll back first, or use work.Do and pass its callback's context to all of them")
	errLeftOpen = txmark.Unusable(errors.New("uow: a transaction that was begun inside the unit of work is still open; commit it or roll it back before returning"))
)

// rollbackTimeout limits a rollback, which must run even if its context is canceled.
const rollbackTimeout = 5 * time.Second

// savepointCount counts the names that SavepointName has returned.
var savepointCount atomic.Int64

// SavepointName returns a name that is unique in the process, because a transaction passed to Join may
// already contain savepoints of the library. If two had the same name, a rollback to the outer one would
// stop at the inner one.
func SavepointName() string { return "uow_" + strconv.FormatInt(savepointCount.Add(1), 10) }

// Begin creates a savepoint, pushes it on the session's stack, and returns its scope.
func (s Scope) Begin(ctx context.Context, opts SavepointOptions) (Scope, error) {
	sp := &Savepoint{
		SavepointOptions: opts,
		session:          s.Session,
		tx:               s.Tx,
		parent:           s.Savepoint,
		name:             SavepointName(),
	}
	if !opts.Outermost { // it contains every call, so no call waits for it or needs its goroutine
		sp.goroutine = goroutineID()
	}

	// SAVEPOINT changes no data, so it counts as a Read. It leaves no open rows, so the callback returns no Reader.
	err := s.Use(ctx, Read, func() (Reader, error) {
		if err := s.Tx.Exec(ctx, "SAVEPOINT "+sp.name); err != nil {
			return nil, err
		}

		sp.takeHooks = s.Tx.Callbacks()
		s.Session.savepoints = append(s.Session.savepoints, sp)
		return nil, nil
	})
	if err != nil {
		return Scope{}, err
	}

	return Scope{Session: s.Session, Tx: s.Tx, Savepoint: sp}, nil
}

// isCanceled reports whether the context sp.Until is done, in which case sp must be rolled back.
func (sp *Savepoint) isCanceled() bool { return sp.Until != nil && sp.Until.Err() != nil }

// recordSQLSavepoint stores the current number of foreign writes, if statement is a SAVEPOINT that the application runs
// in sp with its own SQL, as ORMs do. A missing entry means zero. sp may be nil.
func (sp *Savepoint) recordSQLSavepoint(statement Statement) {
	if sp == nil || statement.Kind != CreateSavepoint || sp.foreignWrites == 0 {
		return
	}

	if sp.foreignWritesAtSQLSavepoint == nil {
		sp.foreignWritesAtSQLSavepoint = map[string]int{}
	}
	sp.foreignWritesAtSQLSavepoint[statement.savepointName] = sp.foreignWrites
}

// wouldUndoForeignWrite reports whether statement is the application's ROLLBACK TO, and other code has written since
// the SAVEPOINT that it names. sp may be nil.
func (sp *Savepoint) wouldUndoForeignWrite(statement Statement) bool {
	if sp == nil || statement.Kind != RollbackToSavepoint {
		return false
	}
	return sp.foreignWritesAtSQLSavepoint[statement.savepointName] != sp.foreignWrites
}

// contains reports whether inner is sp, or was begun in sp. A nil inner stands for the top level of the transaction,
// which only the outermost savepoint contains.
func (sp *Savepoint) contains(inner *Savepoint) bool {
	for ; inner != nil; inner = inner.parent {
		if inner == sp {
			return true
		}
	}
	return sp.Outermost
}

// Release keeps the savepoint's writes. After an error, the caller must call Rollback.
func (sp *Savepoint) Release(ctx context.Context) error {
	s := sp.session
	if err := s.lockConn(ctx); err != nil {
		return err
	}
	defer s.unlockConn()

	if err := s.prepareForStatement(ctx); err != nil {
		return err
	}
	if sp.ended {
		return sql.ErrTxDone
	}
	if sp.hasOpenChild() {
		return errLeftOpen
	}

	return s.recordResult(sp.releaseLocked(ctx))
}

// hasOpenChild reports whether a savepoint that was begun in sp has not ended.
func (sp *Savepoint) hasOpenChild() bool {
	return slices.ContainsFunc(sp.session.savepoints, func(inner *Savepoint) bool {
		return inner != sp && !inner.ended && sp.contains(inner)
	})
}

// releaseLocked ends sp, and wakes the calls that wait for it. If later savepoints are still open, RELEASE is sent only
// when they have ended too, because it would release them as well. Releasing the outermost savepoint also ends the
// session. After an error, sp stays open, so that it can still be rolled back.
func (sp *Savepoint) releaseLocked(ctx context.Context) error {
	s := sp.session
	sp.ended = true
	if err := s.releaseEnded(ctx, sp.tx); err != nil {
		sp.ended = false
		return err
	}

	s.ended = sp.Outermost
	s.wakeSavepointWaiters()
	return nil
}

// releaseEnded releases the ended savepoints at the top of the stack on the server, and removes them from the stack.
func (s *Session) releaseEnded(ctx context.Context, tx Transaction) error {
	keep := len(s.savepoints)
	for keep > 0 && s.savepoints[keep-1].ended {
		keep--
	}

	if keep == len(s.savepoints) {
		return nil
	}

	// Releasing a savepoint also releases the later ones.
	if err := tx.Exec(ctx, "RELEASE SAVEPOINT "+s.savepoints[keep].name); err != nil {
		return err
	}

	s.savepoints = s.savepoints[:keep]
	return nil
}

// Rollback undoes the savepoint's writes, even if ctx is canceled. It returns [sql.ErrTxDone] if the savepoint has
// ended. After any other error, the session is rollback-only.
func (sp *Savepoint) Rollback(ctx context.Context) error {
	s := sp.session

	// Unlike lockConn, this waits even if ctx is canceled.
	s.connLock <- struct{}{}
	defer s.unlockConn()
	if sp.ended || s.ended {
		return sql.ErrTxDone
	}
	// The outermost savepoint ends the session, even if its rollback fails.
	defer func() { s.ended = sp.Outermost }()
	return sp.rollbackLocked(ctx)
}

// rollbackLocked implements Rollback for a caller that holds the connection lock. If a step fails, the savepoint's
// writes may remain in the transaction, so the session fails permanently.
func (sp *Savepoint) rollbackLocked(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rollbackTimeout)
	defer cancel()

	s := sp.session
	busyErr := s.freeConnection(ctx)

	// If sp has nothing to undo, a release is enough, and preserves the foreign writes. Neither field proves that
	// alone: ReadOnly is not enforced, and mayHaveWritten misses a SELECT that calls a writing function. If the release
	// fails, the rollback below still runs.
	nothingToUndo := sp.ReadOnly && !sp.mayHaveWritten
	if busyErr == nil && nothingToUndo {
		if err := sp.releaseLocked(ctx); err == nil {
			return nil
		}
	}

	// The savepoint ends even if the rollback cannot be sent. takeHooks removes its callbacks now, and returns the
	// function that tells them of the rollback, which unlockConn calls after unlocking.
	s.dueRollbackHooks = append(s.dueRollbackHooks, sp.takeHooks())
	defer s.wakeSavepointWaiters()
	sp.endWithLaterSavepoints()

	if busyErr != nil {
		return s.failPermanently(busyErr)
	}

	err := sp.tx.Exec(ctx, "ROLLBACK TO SAVEPOINT "+sp.name)
	s.clearAbortingStatement()
	if err != nil {
		return s.failPermanently(err)
	}

	// ROLLBACK TO leaves the savepoint in place on the server.
	if err := s.releaseEnded(ctx, sp.tx); err != nil {
		return s.failPermanently(err)
	}

	// Other code believes that its undone writes succeeded. The transaction can commit again only after a rollback of
	// the parent.
	if sp.foreignWrites > 0 {
		return s.failUntilRollback(ErrForeignWrite, sp.parent)
	}

	// s.rollbackOnlyErr concerns the work in the savepoint s.rollbackOnlyIn. If this rollback has undone all of that
	// work, the transaction can commit again.
	if sp.contains(s.rollbackOnlyIn) {
		s.rollbackOnlyErr = nil
		s.rollbackOnlyIn = nil
	}
	return nil
}

// endWithLaterSavepoints marks sp as ended, and removes the later savepoints from the stack, as a rollback
// to sp does on the server. An open one that was not begun in sp counts as a foreign write.
func (sp *Savepoint) endWithLaterSavepoints() {
	s := sp.session
	sp.ended = true

	end := slices.Index(s.savepoints, sp) + 1
	for _, later := range s.savepoints[end:] {
		if !later.ended && !sp.contains(later) {
			sp.foreignWrites++
		}
		later.ended = true
	}

	s.savepoints = s.savepoints[:end]
}

// rollBackCanceled rolls back the savepoints whose Until is canceled. database/sql does that too, but in another
// goroutine. If the next statement ran before that goroutine, it would run inside the savepoint, and the late rollback
// would undo it.
func (s *Session) rollBackCanceled(ctx context.Context) {
	for {
		i := slices.IndexFunc(s.savepoints, func(sp *Savepoint) bool { return !sp.ended && sp.isCanceled() })
		if i < 0 {
			return
		}
		_ = s.savepoints[i].rollbackLocked(ctx) // a failure is recorded in the session, and prevents the commit
	}
}
