package uow

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// endTimeout bounds a rollback, a commit once the caller's context has ended, both as far as the driver
// heeds a context there (lib/pq does not), and the question whether a transaction was committed. All of
// them run although the caller's context may have ended.
const endTimeout = 5 * time.Second

// Do calls fn in a transaction: the one of this unit of work that ctx already carries, behind a
// savepoint, or else one of its own, which it commits when fn returns nil while ctx has not ended.
// Otherwise it rolls back, also when ctx has been cancelled, and returns the cause; a panic and
// runtime.Goexit go on after the rollback.
func (w *UnitOfWork) Do(ctx context.Context, fn func(ctx context.Context) error, opts ...Option) error {
	if err := w.Validate(); err != nil {
		return err
	}
	if t := w.find(ctx); t != nil {
		return because(ctx, t.savepoint(ctx, fn))
	}
	var o options
	for _, opt := range opts {
		opt(&o)
	}
	err := w.try(ctx, fn, o)
	for try := 0; try < o.retries && w.Class(err) == dialect.Retryable && pause(ctx, try); try++ {
		err = w.try(ctx, fn, o)
	}
	return because(ctx, err)
}

// because adds the end of ctx to an error: a driver whose statement is ended by its context may
// report no more than a bad connection.
func because(ctx context.Context, err error) error {
	if ended := ctx.Err(); err != nil && ended != nil && !errors.Is(err, ended) {
		return errors.Join(ended, err)
	}
	return err
}

// Join calls fn in a transaction that the caller owns: a *sql.Tx or *sqlx.Tx, or a pgx.Tx where the
// unit of work is pgxuow's; or a transport's [Joined]. The work is a savepoint, rolled back to when fn fails and never committed
// here. When the transaction is of no use any more, because it was ended before or by fn, or could
// not go back to the savepoint and was therefore rolled back, the error is an [OpError] of "join".
func (w *UnitOfWork) Join(ctx context.Context, native any, fn func(ctx context.Context) error) error {
	if err := w.Validate(); err != nil {
		return err
	}
	transport, delivered := native.(Joined)
	if delivered {
		native = transport.Tx
	}
	conn, err := w.beginner.Adopt(native)
	if err != nil {
		return err
	}
	t := &tx{work: w, conn: conn, joined: true, delivered: delivered}
	if at := w.tables.rejoin(conn.Native()); delivered && at != nil {
		t.stores = located{conn, at, w.tables}
	}
	defer t.done.Store(true)
	entered, cause := false, error(nil)
	err = t.savepoint(carry(ctx, t), func(ctx context.Context) error {
		entered = true
		cause = fn(ctx)
		return cause
	})
	switch {
	case errors.Is(t.broken, ErrEnded):
		if err = t.settle(ctx, cause); err != nil {
			err = &OpError{Op: "join", Err: err, Work: w}
		}
	case t.broken != nil, !entered && err != nil && ctx.Err() == nil:
		err = &OpError{Op: "join", Err: err, Work: w}
	}
	return because(ctx, err)
}

// once runs fn in one transaction of its own. There is no recover: the deferred roll-back runs
// while a panic or Goexit passes through, and the stack trace stays the one of the fault.
func (w *UnitOfWork) once(ctx context.Context, fn func(context.Context) error, o options) (err error) {
	if err := ctx.Err(); err != nil {
		return err
	}
	level := w.isolation
	if o.isolation != nil {
		level = *o.isolation
	}
	t := &tx{work: w}
	if t.conn, err = t.begin(ctx, sql.TxOptions{Isolation: level, ReadOnly: o.readOnly}); err != nil {
		return w.notBegun(ctx, err)
	}

	returned := false
	defer func() {
		if !returned {
			_ = t.abort(ctx, nil) // the panic is the fault that counts
		}
	}()
	err = fn(carry(ctx, t))
	returned = true

	for _, fault := range []error{t.broken, t.half, ctx.Err()} {
		if err == nil {
			err = fault
		}
	}
	if err != nil {
		return t.abort(ctx, err)
	}
	return t.commit(ctx)
}

// notBegun is the error of a transaction that could not be opened.
func (w *UnitOfWork) notBegun(ctx context.Context, err error) error {
	if errors.Is(err, ctx.Err()) {
		return err
	}
	return &OpError{Op: "begin", Err: err, Work: w}
}

func (t *tx) commit(ctx context.Context) error {
	returned := false
	defer func() {
		if !returned { // a driver that panics must not keep its locks
			_ = t.rollback(ctx)
			t.finish(false)
		}
	}()
	late := &overtime{Context: ctx}
	defer late.close()
	err := t.conn.Commit(late)
	returned = true
	switch {
	case err == nil:
		t.finish(true)
		return nil
	case errors.Is(err, ErrEnded):
		return t.settle(ctx, nil)
	default:
		t.finish(false)
		return &OpError{Op: "commit", Err: err, Work: t.work}
	}
}

func (t *tx) abort(ctx context.Context, cause error) error {
	err := t.rollback(ctx)
	if errors.Is(err, ErrEnded) {
		return t.settle(ctx, cause)
	}
	t.finish(false)
	if err != nil {
		return errors.Join(cause, &OpError{Op: "rollback", Err: err, Work: t.work})
	}
	return cause
}

func (t *tx) rollback(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endTimeout)
	defer cancel()
	return t.conn.Rollback(ctx)
}

// settle finds out what became of a transaction that was ended behind our back. cause is what fn
// returned.
func (t *tx) settle(ctx context.Context, cause error) error {
	if t.confirm == nil {
		t.finish(false)
		return errors.Join(cause, errEndedInside)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(Detach(ctx)), endTimeout)
	defer cancel()
	committed, err := t.confirm(ctx)
	t.finish(committed && err == nil)
	switch {
	case err != nil:
		return errors.Join(cause, errEndedInside, err)
	case committed:
		return cause
	}
	return errors.Join(cause, fmt.Errorf("%w (it was rolled back)", errEndedInside))
}

// pause waits before another try, and reports whether ctx let it: 10 ms doubling to 1 s, each taken at random
// from the upper half, so that two transactions that met once do not meet again in step.
func pause(ctx context.Context, try int) bool {
	delay := min(10*time.Millisecond<<min(try, 10), time.Second)
	return timeutil.Sleep(ctx, delay/2+rand.N(delay/2))
}
