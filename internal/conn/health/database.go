package health

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/dialect"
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
	var postgres interface{ SQLState() string }
	if errors.As(err, &postgres) {
		return postgres.SQLState() == "53300"
	}
	number := dialect.MySQLNumber(err)
	return number == 1040 || number == 1203 || number == 1226
}
