// Package ambient implements uow.Ambient, and the parts that pgxuow.Ambient shares with it.
//
// A [Router] chooses between the pool and a transaction for each call. A [Session] lets the calls of
// several goroutines and savepoints share that transaction's connection. [Open] builds a *sql.DB on both.
package ambient

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/txmark"
)

// Transaction is the transaction of a unit of work, or a handler's turn in a shared transaction.
type Transaction interface {
	// Ended returns an error if the transaction can no longer be used.
	Ended() error
	// Joined reports whether the transaction may come from another pool.
	Joined() bool
	// CheckIsolation reports a request for a stricter level than the transaction has. The caller must
	// not have the session's turn.
	CheckIsolation(ctx context.Context, asked sql.IsolationLevel) error
	// Callbacks returns a function that drops the callbacks that are registered from now on.
	Callbacks() (drop func())

	// Native and Exec require the session's turn.
	Native() (any, error)
	Exec(ctx context.Context, statement string) error
}

// Router decides where a call runs.
type Router struct {
	// Find returns the scope of ctx, which is zero for the pool. It returns a *[Refusal] if ctx is unsuitable.
	Find func(ctx context.Context) (Scope, error)
	// Log is nil unless refusals are only logged.
	Log func(ctx context.Context, refusal *Refusal)
}

// RouterOf returns the driver adapter of a *uow.UnitOfWork, and a router for its pool. opts is a
// []uow.AmbientOption. Package uow sets it, which keeps the accessor out of the public API.
var RouterOf func(work, opts any) (beginner any, r Router)

// Route is like Find, but chooses the pool after a refusal that is only logged.
func (r Router) Route(ctx context.Context) (Scope, error) {
	scope, err := r.Find(ctx)
	if refusal, ok := err.(*Refusal); ok && r.Log != nil { //nolint:errorlint // Find does not wrap it
		r.Log(ctx, refusal)
		return Scope{}, nil
	}
	return scope, err
}

// ErrLostContext is uow.ErrLostContext.
var ErrLostContext = errors.New("uow: a database call bypasses the transaction of its handler or Do callback")

// The reasons for a [Refusal] that wrap ErrLostContext.
var (
	ErrNoContext = fmt.Errorf("%w; pass that context to the call, or uow.Detach(ctx) to commit it separately", ErrLostContext)
	ErrLostDo    = fmt.Errorf("%w, because the enclosing Do did not get that context; pass it to Do, or uow.Detach(ctx) to commit separately", ErrLostContext)
	errOnPool    = fmt.Errorf("%w; pass that context to pgxuow.Ambient instead of the pool, or uow.Detach(ctx) to commit the call separately", ErrLostContext)
)

// Refusal is the error for a call that would silently run outside its unit of work.
type Refusal struct {
	Reason error
	Site   string
}

// Refuse returns a refusal for the current call site.
func Refuse(reason error) *Refusal { return &Refusal{reason, introspect.CallSite()} }

func (r *Refusal) Error() string { return fmt.Sprintf("%v (at %s)", r.Reason, r.Site) }
func (r *Refusal) Unwrap() error { return r.Reason }

// Carrier is the value of [txmark.Carried] in a context.
type Carrier interface {
	// HasOpen reports whether the context's innermost transaction is open.
	HasOpen() bool
}

// CheckPool returns a refusal if a call that uses the pool directly belongs to a unit of work.
func CheckPool(ctx context.Context) error {
	var inUnit bool
	if carrier, ok := ctx.Value(txmark.Carried{}).(Carrier); ok {
		inUnit = carrier.HasOpen()
	} else {
		inUnit, _ = introspect.Enclosing()
	}
	if inUnit {
		return Refuse(errOnPool)
	}
	return nil
}
