package connpool

import (
	"container/list"
	"context"
	"database/sql"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// Request is a context that marks a handler transaction. The pool's [Gate] limits how many such transactions are open,
// so that some connections stay free for other queries. Each open transaction holds one slot of that limit.
//
// Pass a Request directly to uow.UnitOfWork.Do or Join. Contexts derived from it do not mark a transaction, so the
// limit does not apply to the transactions that a handler begins itself.
//
// A Request can be used for consecutive transactions on one pool.
type Request struct {
	context.Context
	// Spare is the number of connections to leave free. Zero selects a tenth of the pool, and at
	// least one. A negative value exempts the transaction from the limit.
	Spare int

	// Urgent puts the request at the front of its consumer's queue, as if it had waited longest. It does not increase
	// that consumer's share. The transaction that stores a failed attempt is urgent, so that its delivery does not
	// wait behind all the consumer's other requests.
	Urgent bool
	// Members holds the contexts of the messages, if several share the transaction. The wait for a
	// slot ends when any of them is canceled.
	Members []context.Context
	// Consumer identifies the share of the pool that the transaction uses, and names it in a [Stall].
	Consumer string
	// Reporter receives the transaction's problems.
	Reporter Reporter

	gate *Gate // set before the handler first runs

	// gate.mu guards these fields.
	parents                 []*Request    // the open transactions in whose handlers this request is nested
	ready                   chan struct{} // closed when the waiting request is admitted
	queueEntry, nestedEntry *list.Element // its entries in the consumer's queue and in Gate.waitingNested, while it waits
	arrival                 int64         // orders the waiting requests
	beganAt                 time.Time     // zero until the transaction has a connection
	poolWaitsAtBegin        int64         // the pool's Stats.Waits at beganAt, or waitsUnread
}

// Reporter logs the problems of a handler transaction.
type Reporter interface {
	// ReportStall is called for the oldest of the transactions that have stalled.
	ReportStall(Stall)
	// ReportWeakIsolation is called before a nested Do that would get a weaker level than it asked for.
	// That Do fails, unless the application has accepted the risk.
	ReportWeakIsolation(consumer string, asked, got sql.IsolationLevel) (accepted bool)
	// Report logs a warning about the database calls of a handler.
	Report(line logline.Advisory, fields map[string]any)
}

// RunsOneMessage reports whether the transaction runs the handler of a single message, whose delivery fails with it.
// After a failed batch or shared transaction, each message runs again separately. An urgent request stores a failure,
// and runs only a dead hook.
func (r *Request) RunsOneMessage() bool { return len(r.Members) == 0 && !r.Urgent }

type requestKey struct{}

// Value makes r visible in the contexts that are derived from it. The gate thereby recognizes a request that is nested
// in another handler's transaction.
func (r *Request) Value(key any) any {
	if key == (requestKey{}) {
		return r
	}
	return r.Context.Value(key)
}

// WithRequest adds r to the context of a message that is handled in the transaction of r. Batches and shared
// transactions need it, because their messages' contexts do not derive from the request. The result is stored in node.
//
// Suppose that such a handler publishes to an in-process broker and waits for the ack. The new delivery inherits the
// message's context and needs a slot. Without r, the gate would not recognize that delivery as nested, and
// it could wait indefinitely for the slot that the handler holds.
func WithRequest(ctx context.Context, r *Request, node *ctxvalue.Node) context.Context {
	return node.WithValue(ctx, requestKey{}, r)
}

// requestIn returns the innermost Request that ctx carries, or nil.
func requestIn(ctx context.Context) *Request {
	r, _ := ctx.Value(requestKey{}).(*Request)
	return r
}

// HoldsOnlyConnection reports whether ctx belongs to a request on a pool of one connection.
//
// The caller must then not begin a second transaction, which would wait for the handler's own connection.
func HoldsOnlyConnection(ctx context.Context) bool {
	r := requestIn(ctx)
	return r != nil && r.gate != nil && r.gate.poolSize() == 1
}

// Limit returns how many transactions like r can be open on the pool. It returns 0 if there is no
// limit, or if r has not been used yet.
func (r *Request) Limit() int {
	if r.gate == nil {
		return 0
	}
	return r.limitForPoolSize(r.gate.poolSize())
}

// limitForPoolSize returns the number of slots in a pool of the given size, or 0 if there is no limit. A pool has at
// least one slot, even if that leaves fewer connections free than r.Spare asks for.
func (r *Request) limitForPoolSize(size int) int {
	if size <= 0 || r.isExempt() {
		return 0
	}

	spare := r.Spare
	if spare == 0 {
		spare = max(1, size/10)
	}
	return max(1, size-spare)
}

// isExempt reports whether r is exempt from the limit. The gate still watches it for a stall.
func (r *Request) isExempt() bool { return r.Spare < 0 }
