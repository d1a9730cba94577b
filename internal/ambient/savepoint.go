package ambient

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strconv"
	"sync/atomic"
	"time"
)

// Savepoint is a transaction that the application began inside a unit of work, or a nested Do.
//
// Savepoints can overlap in any way, but the server keeps them on a stack. A release therefore waits
// until the later savepoints have ended, and a rollback also undoes the writes that others made in the
// meantime. Such a rollback is a fault of the session.
type Savepoint struct {
	SavepointOptions
	session *Session
	tx      Transaction
	parent  *Savepoint
	name    string
	drop    func()

	// The session's turn guards these fields.
	foreign bool // the savepoint covers a write that does not belong to it
	ended   bool
}

// SavepointOptions configures [Scope.Begin].
type SavepointOptions struct {
	// Until rolls back the savepoint when it is canceled, as database/sql does. It may be nil.
	Until context.Context
	// Callback is set for the savepoint of a Do or Join.
	Callback bool
	// Outermost ends the session together with the savepoint.
	Outermost bool
}

var (
	// ErrForeignWrite is the fault after a rollback that undid more than its own writes.
	ErrForeignWrite = errors.New("uow: the unit of work must fail, because the rollback of a nested transaction also undid a write or message that was not part of it; " +
		"make that write after the rollback, or use work.Do and pass its callback's context to both")
	errLeftOpen = errors.New("uow: a transaction that was begun inside the unit of work is still open; commit it or roll it back before returning")
)

// rollbackTimeout limits a rollback, which must run even if its context is canceled.
const rollbackTimeout = 5 * time.Second

var savepoints atomic.Int64

// SavepointName returns a name that is unique in the process, because a transaction passed to Join may
// already contain savepoints of the library. If two had the same name, a rollback to the outer one would
// stop at the inner one.
func SavepointName() string { return "uow_" + strconv.FormatInt(savepoints.Add(1), 10) }

// Begin creates a savepoint, and returns its scope.
func (s Scope) Begin(ctx context.Context, opts SavepointOptions) (Scope, error) {
	sp := &Savepoint{SavepointOptions: opts, session: s.Session, tx: s.Tx, parent: s.Savepoint, name: SavepointName()}
	err := s.Use(ctx, Read, func() (Reader, error) {
		sp.drop = s.Tx.Callbacks()
		return nil, sp.create(ctx)
	})
	if err != nil {
		return Scope{}, err
	}
	return Scope{s.Session, s.Tx, sp}, nil
}

func (sp *Savepoint) create(ctx context.Context) error {
	err := sp.tx.Exec(ctx, "SAVEPOINT "+sp.name)
	if err == nil {
		sp.session.open = append(sp.session.open, sp)
	}
	return err
}

// contains reports whether inner is sp, or was begun in sp. inner may be nil.
func (sp *Savepoint) contains(inner *Savepoint) bool {
	for ; inner != nil; inner = inner.parent {
		if inner == sp {
			return true
		}
	}
	return false
}

// Release keeps the savepoint's writes. After an error, the caller must call Rollback.
func (sp *Savepoint) Release(ctx context.Context) error {
	s := sp.session
	if err := s.take(ctx); err != nil {
		return err
	}
	defer s.give()
	switch err := s.settle(ctx); {
	case err != nil:
		return err
	case sp.ended:
		return sql.ErrTxDone
	case slices.ContainsFunc(s.open, func(inner *Savepoint) bool { return !inner.ended && sp.contains(inner.parent) }):
		return errLeftOpen
	}
	sp.ended = true
	if err := s.releaseEnded(ctx, sp.tx); err != nil {
		sp.ended = false
		return err
	}
	s.ended = sp.Outermost
	return nil
}

// releaseEnded removes the savepoints that have ended from the top of the stack.
func (s *Session) releaseEnded(ctx context.Context, tx Transaction) error {
	keep := len(s.open)
	for keep > 0 && s.open[keep-1].ended {
		keep--
	}
	if keep == len(s.open) {
		return nil
	}
	err := tx.Exec(ctx, "RELEASE SAVEPOINT "+s.open[keep].name)
	if err == nil {
		s.open = s.open[:keep]
	}
	return err
}

// Rollback undoes the savepoint's writes, even if ctx is canceled. It returns [sql.ErrTxDone] if the
// savepoint has ended. After any other error, the session has a fault.
func (sp *Savepoint) Rollback(ctx context.Context) error {
	s := sp.session
	s.turn <- struct{}{}
	defer s.give()
	if sp.ended || s.ended {
		return sql.ErrTxDone
	}
	defer func() { s.ended = sp.Outermost }()
	return sp.rollBack(ctx)
}

func (sp *Savepoint) rollBack(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rollbackTimeout)
	defer cancel()
	defer sp.drop()
	s := sp.session
	sp.ended = true
	if err := sp.undo(ctx); err != nil {
		return s.fail(err, nil)
	}
	if sp.foreign {
		return s.fail(ErrForeignWrite, sp.parent)
	}
	if sp.contains(s.faultIn) {
		s.fault, s.faultIn = nil, nil
	}
	return nil
}

// undo sends the rollback, and creates the unrelated savepoints that the server removes with it again.
func (sp *Savepoint) undo(ctx context.Context) error {
	s := sp.session
	if err := s.yield(ctx); err != nil {
		return err
	}
	if err := sp.tx.Exec(ctx, "ROLLBACK TO SAVEPOINT "+sp.name); err != nil {
		return err
	}
	end := slices.Index(s.open, sp) + 1
	later := slices.Clone(s.open[end:])
	s.open = s.open[:end]
	err := s.releaseEnded(ctx, sp.tx)
	for _, other := range later {
		if other.ended = other.ended || sp.contains(other) || err != nil; !other.ended {
			err = other.create(ctx)
			other.ended = err != nil
		}
	}
	return err
}

// rollBackCanceled does not wait for database/sql, which rolls back in another goroutine. The next
// statement could otherwise land in the savepoint.
func (s *Session) rollBackCanceled(ctx context.Context) {
	for {
		i := slices.IndexFunc(s.open, func(sp *Savepoint) bool { return !sp.ended && sp.Until != nil && sp.Until.Err() != nil })
		if i < 0 {
			return
		}
		_ = s.open[i].rollBack(ctx) // an error is the session's fault
	}
}
