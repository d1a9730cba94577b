package sqlrun

import (
	"context"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// sharedReadKey is the context key of the unit of work whose transaction [Runner.InSharedReadTx] has begun.
type sharedReadKey struct{}

// InSharedReadTx calls fn with a read-only transaction in which table scans are disabled, so that its queries share
// the round trips for the transaction and the planner settings. If the dialect has no such settings, fn gets no
// transaction. A transaction in ctx is ignored, unless it comes from an enclosing InSharedReadTx.
//
// fn may be called twice. If the transaction fails for a reason of its own, such as a lost connection, InSharedReadTx
// calls fn again without a transaction. There is no second call if ctx is canceled, or if fn has returned an error that
// would recur, such as a statement timeout; see wouldRecur.
//
// fn must not query concurrently, or wait for anything that needs another connection.
func (r *Runner) InSharedReadTx(ctx context.Context, fn func(context.Context) error) error {
	if r.HasSharedReadTx(ctx) {
		return fn(ctx)
	}

	ctx = uow.Detach(ctx)
	if !r.HasPlannerSettings() {
		return fn(ctx)
	}

	var fnSucceeded, errorWouldRecur bool
	err := r.work.Do(ctx, r.WithoutScans(func(ctx context.Context) error {
		err := fn(context.WithValue(ctx, sharedReadKey{}, r.work))
		errorWouldRecur = r.wouldRecur(err)
		fnSucceeded = err == nil
		return err
	}), uow.ReadOnly())
	if err == nil {
		return nil
	}

	// If only the commit was canceled, the results of the read-only transaction are valid.
	if fnSucceeded && ctx.Err() != nil {
		return nil
	}

	// A second call would repeat the error, or fail on the canceled context.
	if errorWouldRecur || ctx.Err() != nil {
		return err
	}

	return fn(ctx)
}

// wouldRecur reports whether err is a server error that would also occur outside the shared transaction.
func (r *Runner) wouldRecur(err error) bool {
	// These prefixes of SQLSTATE describe the transaction or the connection, and not the query.
	const (
		transactionState = "25"
		sessionEnded     = "57P0"
	)

	state := introspect.CodeOf(err).SQLState
	if state == "" || r.work.Class(err) == dialect.Retryable {
		return false
	}

	return !strings.HasPrefix(state, transactionState) && !strings.HasPrefix(state, sessionEnded)
}

// HasSharedReadTx reports whether ctx carries a transaction that [Runner.InSharedReadTx] began.
//
// The context key alone is not enough, because it remains in a context whose transaction was detached or has ended.
func (r *Runner) HasSharedReadTx(ctx context.Context) bool {
	if ctx.Value(sharedReadKey{}) != r.work {
		return false
	}

	_, err := r.work.Conn(ctx)
	return err == nil
}

// DetachUnlessShared is like [uow.Detach], but keeps a transaction that [Runner.InSharedReadTx] began.
//
// A read can thus stay out of the application's transaction, and still share the library's.
func (r *Runner) DetachUnlessShared(ctx context.Context) context.Context {
	if r.HasSharedReadTx(ctx) {
		return ctx
	}
	return uow.Detach(ctx)
}
