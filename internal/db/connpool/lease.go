package connpool

import (
	"context"
	"time"
)

// leaseKey is the context key for how long a transaction may wait for the pool; see [ForLease].
type leaseKey struct{}

// maxLeaseWait limits the wait that [ForLease] allows. An eighth of a long lease could otherwise use up the timeout of
// the transaction that is waiting.
const maxLeaseWait = 2 * time.Second

// ForLease marks the transactions of ctx as those on which a lease of duration d depends, such as its renewal. If such
// a transaction waited for a full pool, the lease could expire and another process could repeat the work. It therefore
// waits only an eighth of d, at most maxLeaseWait, and package uow then runs it on a connection outside the pool.
//
// The mark travels in the context, because the application can wrap a store.
func ForLease(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, leaseKey{}, min(d/8, maxLeaseWait))
}

// LeaseWait returns how long a transaction may wait for the pool. limited is false unless ctx comes from
// [ForLease] and all connections are in use.
func (g *Gate) LeaseWait(ctx context.Context) (wait time.Duration, limited bool) {
	wait, limited = ctx.Value(leaseKey{}).(time.Duration)
	if !limited {
		return 0, false
	}
	pool := g.poolStats()
	isFull := pool.Size > 0 && pool.InUse >= pool.Size // a size of 0 means unlimited
	return wait, isFull
}
