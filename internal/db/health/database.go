package health

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// bypassKey is the context key for the mark that [BypassPool] sets.
type bypassKey struct{}

// BypassPool returns a context that makes the library's driver adapters ping the database over a
// temporary connection outside the pool. Only such a connection can distinguish an unresponsive
// database from a pool whose connections are all in use.
//
// The request travels in the context so that it passes through wrappers of a uow.Beginner.
func BypassPool(ctx context.Context) context.Context {
	return context.WithValue(ctx, bypassKey{}, true)
}

// BypassesPool reports whether ctx comes from [BypassPool].
func BypassesPool(ctx context.Context) bool { return ctx.Value(bypassKey{}) != nil }

// AtConnectionLimit reports whether the server rejected a connection because it has too many.
//
// Such a rejection proves that the server responds, so a check over a temporary connection must not take it for an
// outage.
func AtConnectionLimit(err error) bool {
	const postgresTooManyConnections = "53300"
	if state := introspect.CodeOf(err).SQLState; state != "" {
		return state == postgresTooManyConnections
	}

	const (
		mysqlTooManyConnections     = 1040
		mysqlTooManyUserConnections = 1203
		mysqlUserLimitReached       = 1226
	)
	switch dberror.MySQLNumber(err) {
	case mysqlTooManyConnections, mysqlTooManyUserConnections, mysqlUserLimitReached:
		return true
	default:
		return false
	}
}
