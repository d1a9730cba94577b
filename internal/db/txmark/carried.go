package txmark

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
)

// TransactionsKey is the context key under which package uow stores its transactions. The value is also
// non-nil in a context from [OutsideTransaction], which marks the calls that are meant to run outside them.
type TransactionsKey struct{}

// separateMark is the mark of [OutsideTransaction]. It is stored under [TransactionsKey], where it hides all
// transactions.
type separateMark struct{}

// OutsideTransaction returns a context that carries no transaction, and marks its calls as deliberately outside one.
//
// A [connpool.Request] without a transaction is returned unchanged. uow's Do applies the pool's limit only if its
// context is the Request itself, so wrapping the Request would exempt the transaction from that limit.
func OutsideTransaction(ctx context.Context) context.Context {
	value := ctx.Value(TransactionsKey{})
	_, isRequest := ctx.(*connpool.Request)

	alreadyMarked := value == (separateMark{})
	needsNoMark := isRequest && value == nil
	if alreadyMarked || needsNoMark {
		return ctx
	}
	return context.WithValue(ctx, TransactionsKey{}, separateMark{})
}

// Remove returns a context that has neither a transaction nor the mark of [OutsideTransaction]. Use it for a context
// that the application receives. The mark would declare all of the application's calls as deliberately outside a
// transaction, and so hide a lost context.
func Remove(ctx context.Context) context.Context {
	if ctx.Value(TransactionsKey{}) == nil {
		return ctx
	}
	return context.WithValue(ctx, TransactionsKey{}, nil)
}

// SetTxUsed records whether the application has obtained the driver's transaction of ctx. In a dry run, that decides
// whether its outgoing messages stay in that transaction. Package uow records its own calls, so SetTxUsed is for
// a transaction that the application gets from a subscriber's package.
func SetTxUsed(ctx context.Context, used bool) {
	if carrier, ok := ctx.Value(TransactionsKey{}).(interface{ SetTxUsed(bool) }); ok {
		carrier.SetTxUsed(used)
	}
}
