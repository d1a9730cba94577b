package health

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
)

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
func AtConnectionLimit(err error) bool {
	if state := introspect.CodeOf(err).SQLState; state != "" {
		return state == "53300"
	}
	number := dialect.MySQLNumber(err)
	return number == 1040 || number == 1203 || number == 1226
}
