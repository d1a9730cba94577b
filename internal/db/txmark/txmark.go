// Package txmark marks the contexts with which the library begins a transaction or runs a
// statement. Package mysqluow uses the marks to distinguish these from the transactions of a
// migration tool and the statements of the application. It also marks the errors of an unusable transaction.
package txmark

import "context"

// unitOfWorkKey is the context key for the mark that [WithUnitOfWork] sets.
type unitOfWorkKey struct{}

// WithUnitOfWork returns a context for beginning the transaction of a unit of work. In a transaction with this mark,
// package mysqluow rejects the statements that would commit implicitly.
func WithUnitOfWork(ctx context.Context) context.Context {
	return context.WithValue(ctx, unitOfWorkKey{}, true)
}

// IsUnitOfWork reports whether ctx comes from [WithUnitOfWork].
func IsUnitOfWork(ctx context.Context) bool { return ctx.Value(unitOfWorkKey{}) != nil }

// statementKey is the context key for the mark that [WithLibraryStatement] sets.
type statementKey struct{}

// WithLibraryStatement returns a context for running one of the library's own statements. The mark has two effects on
// MySQL.
//
// Package mysqluow always lets the driver interpolate the statement's arguments, whatever the application has chosen
// for its own statements.
//
// Package uow's watch for half-open connections relies on the server's list of sessions while the statement runs. That
// list can hide the application's statements, but it shows the library's.
func WithLibraryStatement(ctx context.Context) context.Context {
	return context.WithValue(ctx, statementKey{}, true)
}

// IsLibraryStatement reports whether ctx comes from [WithLibraryStatement].
func IsLibraryStatement(ctx context.Context) bool { return ctx.Value(statementKey{}) != nil }
