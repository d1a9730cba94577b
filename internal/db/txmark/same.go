package txmark

import "context"

// SameTransaction reports whether a statement with ctx can run only in the innermost transaction of other.
func SameTransaction(ctx, other context.Context) bool {
	carried, ok := ctx.Value(TransactionsKey{}).(interface{ HasOnlyTxOf(context.Context) bool })
	return ok && carried.HasOnlyTxOf(other)
}
