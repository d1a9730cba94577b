package connpool

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// Gate limits the handler transactions on one pool. Each transaction holds a slot. The consumers
// share the slots fairly; see [fairShares].
//
// Nesting is an exception to the limit. An in-process broker can deliver a message with the context
// of the publishing handler, which may hold a slot while it waits for the ack. Such nested requests
// can exceed the limit, one at a time for each level of nesting.
type Gate struct {
	// PoolID tells the handlers of this pool from those of others; see [introspect.InHandlerOn].
	PoolID introspect.PoolID

	// AbandonedConns counts the connections that are stuck in a driver call for which package uow has stopped waiting.
	// The pool still counts them, but they may never return, so the gate subtracts them from the pool's size.
	AbandonedConns atomic.Int32

	// Ambient is set once the application has created an ambient database (uow.Ambient) on the pool. Goroutines can
	// then use one transaction concurrently, so package uow makes them take turns. The gate does not use this flag or
	// DryRun. They are here because all units of work on a pool share the gate.
	Ambient atomic.Bool
	// DryRun is set instead of Ambient if that database has the option uow.DryRun, with which its calls run on the
	// pool and not in the handler's transaction.
	DryRun atomic.Bool
	// Private is set if the pool is that of a test's private database.
	Private atomic.Pointer[Private]

	loggedCallSites sync.Map     // the call sites that have been logged; see MarkFirstAt
	poolStats       func() Stats // the statistics of the pool, without the abandoned connections
	poolSize        func() int   // returns poolStats().Size
	hasFixedSize    bool         // the pool's size never changes, and its statistics are costly

	mu                 sync.Mutex
	admitted           map[*Request]struct{} // the open requests: admitted and not yet released
	shares             fairShares            // the open and waiting requests that are subject to the limit
	admittedAboveLimit []*Request            // open requests that were admitted above the limit, outermost first
	waitingNested      list.List             // the waiting requests that have parents
	stalls             stallDetector
	leasedHandlers     map[Reporter]int // the number of leased handlers in a rehearsal, by their reporter
}

// newGate returns a gate for the pool whose statistics stats returns. If fixed is true, the gate reads the pool's size
// only once.
func newGate(fixed bool, stats func() Stats) *Gate {
	g := &Gate{
		PoolID:         introspect.NewPoolID(),
		hasFixedSize:   fixed,
		leasedHandlers: map[Reporter]int{},
		admitted:       map[*Request]struct{}{},
		shares:         fairShares{heldByConsumer: map[string]int{}, queues: map[string]*list.List{}},
	}

	g.poolStats = func() Stats {
		s := stats()

		// Omit the abandoned connections, unless they are the whole pool, because a size of 0 would mean unlimited.
		if abandoned := int(g.AbandonedConns.Load()); abandoned < s.Size {
			s.Size -= abandoned
			s.InUse -= abandoned
		}
		return s
	}

	g.poolSize = func() int { return g.poolStats().Size }
	if fixed {
		g.poolSize = sync.OnceValue(g.poolSize)
	}

	return g
}

// Acquire waits for a slot. If it returns nil, the caller must call [Request.Release]. Otherwise
// the error is that of a canceled context. A graceful shutdown does not end the wait, because some
// transports lose a message that is nacked then.
//
// Acquire does nothing if g is nil.
func (g *Gate) Acquire(r *Request) error {
	if g == nil {
		return nil
	}

	// A Request is reused for a retry, while goroutines of the earlier run may still read r.gate without the lock.
	// The field is therefore written only once.
	if r.gate == nil {
		r.gate = g
	}

	size := g.poolSize()
	g.mu.Lock()
	g.shares.recordConsumer(r)

	// While other requests wait, r joins the queue even if there is room, so that admitWaiting decides who is next.
	slotIsFree := g.shares.waiting == 0 && g.shares.hasRoom(r, size)
	if r.isExempt() || slotIsFree {
		g.admit(r)
		g.mu.Unlock()
		return nil
	}

	ready := make(chan struct{})
	r.ready = ready
	g.shares.enqueue(r)

	// A request with parents is also listed in g.waitingNested, so that admitWaiting can admit it above the limit.
	r.parents = g.parentsOf(r)
	if len(r.parents) > 0 {
		r.nestedEntry = g.waitingNested.PushBack(r)
	}

	g.admitWaiting()
	g.mu.Unlock()
	return g.awaitAdmission(r, ready)
}

// awaitAdmission blocks until the queued request r is admitted, or until its context or one of r.Members is canceled.
// After a cancellation, it removes r from the queue and admits any requests that r was holding up.
func (g *Gate) awaitAdmission(r *Request, ready <-chan struct{}) error {
	ctx := r.Context
	if len(r.Members) > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		for _, member := range r.Members {
			stop := context.AfterFunc(member, cancel)
			defer stop()
		}
	}

	select {
	case <-ready:
		return nil
	case <-ctx.Done():
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	if r.queueEntry == nil { // admitted in the meantime
		return nil
	}

	g.dequeue(r)
	g.admitWaiting()
	return ctx.Err()
}

// RecordBegin records that the transaction has a connection. The stall detector counts that as progress, and later
// compares the pool's count of waits with the one stored here. r may be nil.
func (r *Request) RecordBegin() {
	if r == nil || r.gate == nil {
		return
	}

	g := r.gate
	now := time.Now()

	// The statistics of a fixed pool are too costly to read for every transaction. The next check for a stall fills in
	// the count instead.
	waits := int64(waitsUnread)
	if !g.hasFixedSize {
		waits = g.poolStats().Waits
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	r.beganAt = now
	r.poolWaitsAtBegin = waits
	g.stalls.lastProgress = now
}

// Release frees the slot, and admits the next waiting requests. Further calls have no effect, and r may be nil.
func (r *Request) Release() {
	if r == nil || r.gate == nil {
		return
	}

	g := r.gate
	g.mu.Lock()
	defer g.mu.Unlock()

	if !g.isAdmitted(r) {
		return
	}

	delete(g.admitted, r)
	g.shares.adjustHeld(r, -1)

	if i := slices.Index(g.admittedAboveLimit, r); i >= 0 {
		g.admittedAboveLimit = slices.Delete(g.admittedAboveLimit, i, i+1)
	}

	if !r.beganAt.IsZero() { // giving up the wait for a connection is not progress
		r.beganAt = time.Time{}
		g.stalls.lastProgress = time.Now()
	}

	g.admitWaiting()
	if len(g.admitted) == 0 {
		g.stopStallTimer()
	}
}

// The caller of each of the following methods holds g.mu.

func (g *Gate) isAdmitted(r *Request) bool {
	_, open := g.admitted[r]
	return open
}

// admit gives r a slot, and starts the checks for a stall unless they are running.
func (g *Gate) admit(r *Request) {
	g.admitted[r] = struct{}{}
	g.shares.adjustHeld(r, 1)
	g.startStallTimer()
}

// admitWaiting admits the waiting requests for which there is room.
func (g *Gate) admitWaiting() {
	if g.shares.waiting == 0 {
		return
	}

	size := g.poolSize() // it can change at any time, unless the pool is fixed
	for r := g.shares.nextToAdmit(size); r != nil; r = g.shares.nextToAdmit(size) {
		g.admitAndWake(r)
	}

	// A parent may be waiting for the ack of a nested request's message. The parent would then never release its slot,
	// so admit one nested request above the limit.
	for e := g.waitingNested.Front(); e != nil; e = e.Next() {
		if r := e.Value.(*Request); g.mayExceedLimit(r) {
			g.admittedAboveLimit = append(g.admittedAboveLimit, r)
			g.admitAndWake(r)
			return
		}
	}
}

// admitAndWake admits the waiting request r, and ends its call of awaitAdmission.
func (g *Gate) admitAndWake(r *Request) {
	g.dequeue(r)
	g.admit(r)
	close(r.ready)
}

// dequeue removes the waiting request r from its consumer's queue and from g.waitingNested.
func (g *Gate) dequeue(r *Request) {
	g.shares.dequeue(r)
	if r.nestedEntry != nil {
		g.waitingNested.Remove(r.nestedEntry)
	}
	r.nestedEntry = nil
	r.parents = nil
}

// mayExceedLimit reports whether the nested request r can be admitted above the limit. The first such request only
// needs a parent that is still open. Each further one must be nested in the latest request in g.admittedAboveLimit, so
// the excess grows only with the depth of nesting.
func (g *Gate) mayExceedLimit(r *Request) bool {
	if len(g.admittedAboveLimit) > 0 {
		return slices.Contains(r.parents, g.admittedAboveLimit[len(g.admittedAboveLimit)-1])
	}
	return slices.ContainsFunc(r.parents, g.isAdmitted)
}

// parentsOf returns the open requests whose handlers passed their context on to r's messages, directly or through
// further nested deliveries.
func (g *Gate) parentsOf(r *Request) (parents []*Request) {
	for _, ctx := range append([]context.Context{r.Context}, r.Members...) {
		for p := requestIn(ctx); p != nil; p = requestIn(p.Context) {
			if g.isAdmitted(p) {
				parents = append(parents, p)
			}
		}
	}
	return parents
}

// Waits reports whether a request of the consumer is waiting for a slot. g may be nil.
//
// A throttled consumer claims no messages during such a wait. They would wait for slots too, and could then all start
// together, faster than its rate allows.
func (g *Gate) Waits(consumer string) bool {
	if g == nil {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.shares.queues[consumer] != nil
}
