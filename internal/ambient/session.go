package ambient

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
)

// Session lets the users of a transaction take turns on its connection. It records a fault, which
// prevents the commit, if their calls could not have the effect that they have on a pool.
type Session struct {
	turn chan struct{} // holds a token during a turn, and guards the other fields

	reader     Reader       // the result that may still occupy the connection
	open       []*Savepoint // as on the server, oldest first
	fault      error
	faultIn    *Savepoint // a rollback to this savepoint, or to its parents, removes the fault
	ended      bool
	statements map[string]*sql.Stmt // prepared in the transaction, which closes them
}

// NewSession returns the session for a transaction.
func NewSession() *Session { return &Session{turn: make(chan struct{}, 1)} }

// Reader is a result that occupies the connection after its call has returned.
type Reader interface {
	// Yield frees the connection for another statement, or returns an error. It can be called repeatedly.
	Yield(ctx context.Context) error
}

// Scope is the part of a transaction to which a call belongs. The zero value stands for the pool.
type Scope struct {
	Session   *Session
	Tx        Transaction
	Savepoint *Savepoint // nil at the top level
}

var errControl = errors.New("uow: a statement cannot begin or commit a transaction inside a unit of work; use the database's BeginTx or Begin method")

// Run runs a statement of the application in its turn. fn receives the driver's transaction, and returns
// the statement's result if that stays open.
func (s Scope) Run(ctx context.Context, kind Kind, fn func(native any) (Reader, error)) error {
	if kind == Control {
		return errControl
	}
	return s.Use(ctx, kind, func() (Reader, error) {
		native, err := s.Tx.Native()
		if err != nil {
			return nil, err
		}
		reader, err := fn(native)
		if err != nil && ctx.Err() != nil {
			// SQLite has rolled back the transaction, and would commit each further statement separately.
			// The cause is not wrapped, because the unit of work itself was not canceled.
			s.Session.fail(fmt.Errorf("uow: the transaction cannot continue, because a statement was canceled while it ran (%s)", ctx.Err().Error()), nil)
		}
		return reader, err
	})
}

// Use calls fn in a turn, when the connection is free.
func (s Scope) Use(ctx context.Context, kind Kind, fn func() (Reader, error)) (err error) {
	session := s.Session
	if err := session.take(ctx); err != nil {
		return err
	}
	defer session.give()
	if err := s.ready(ctx); err != nil {
		return err
	}
	if kind == Undo && s.Savepoint != nil && s.Savepoint.foreign {
		return session.fail(ErrForeignWrite, nil)
	}
	if kind != Read {
		for _, sp := range session.open {
			sp.foreign = sp.foreign || !sp.contains(s.Savepoint)
		}
	}
	session.reader, err = fn()
	return err
}

// ready prepares the connection for a statement. The caller has the turn.
func (s Scope) ready(ctx context.Context) error {
	if err := s.Tx.Ended(); err != nil {
		return err
	}
	if err := s.Session.settle(ctx); err != nil {
		return err
	}
	if sp := s.Savepoint; sp != nil && sp.ended && !sp.Callback { // the context of a callback outlives its savepoint
		return sql.ErrTxDone
	}
	return nil
}

// ErrEnded is uow.ErrEnded.
var ErrEnded = errors.New("uow: the transaction has already ended")

var errLate = fmt.Errorf("%w; wait for all goroutines that use it before returning", ErrEnded)

// settle frees the connection, and returns the reason why the transaction cannot continue, if any.
func (s *Session) settle(ctx context.Context) error {
	if s.ended {
		return errLate
	}
	if err := s.yield(ctx); err != nil {
		return err
	}
	s.rollBackCanceled(ctx)
	return s.fault
}

func (s *Session) yield(ctx context.Context) error {
	if s.reader != nil {
		if err := s.reader.Yield(ctx); err != nil {
			return err
		}
		s.reader = nil
	}
	return nil
}

// fail records a fault that a rollback to in removes, and returns err.
func (s *Session) fail(err error, in *Savepoint) error {
	if s.fault == nil {
		s.fault, s.faultIn = err, in
	} else if in != s.faultIn {
		s.faultIn = nil
	}
	return err
}

func (s *Session) take(ctx context.Context) error {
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

func (s *Session) give() { <-s.turn }

// Exclusive calls fn in a turn, without freeing the connection. s may be nil.
func (s *Session) Exclusive(fn func()) {
	if s != nil {
		s.turn <- struct{}{}
		defer s.give()
	}
	fn()
}

// Check is called when a handler or callback has returned. It waits for the running statement, and
// returns an error if the transaction must not commit. If last is set, later calls fail. s may be nil.
func (s *Session) Check(last bool) error {
	if s == nil {
		return nil
	}
	s.turn <- struct{}{}
	defer s.give()
	if s.ended {
		return nil
	}
	err := s.settle(noWait)
	if err == nil && len(s.open) > 0 {
		err = errLeftOpen
	}
	s.ended = last
	return err
}

// noWait keeps a [Reader] from waiting for code that will not run again.
var noWait = func() context.Context {
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(errors.New("uow: the rows of a query are still open; close them before returning"))
	return ctx
}()
