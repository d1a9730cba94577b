package inboxstore

import (
	"context"
	"errors"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// claim is the lease on a stored message that is being delivered. The claim of an accepted message also travels in its key.
type claim struct {
	lease        outboxstore.Lease
	store        acceptor
	key          inbox.Key
	acked        <-chan struct{}
	retry        bool // the row is in the retry queue
	ordered      bool // the row has an ordering key
	failedBefore bool // an earlier delivery has failed

	mu      sync.Mutex
	open    int  // transactions that have fenced it and not ended
	fences  int  // how often it was fenced
	settled bool // nothing is left to write back
	moved   bool // Postpone or Bury has committed
}

// String names the row, never the receipt.
func (c *claim) String() string { return c.lease.String() }

// claimOf gives the claim of a key that this store has delivered.
func claimOf(store acceptor, key inbox.Key) *claim {
	if c, ok := key.Claim.(*claim); ok && sameRows(c.store, store) {
		return c
	}
	return nil
}

// sameRows reports whether two stores are known to have the same rows: an application may make one twice, or wrap it.
func sameRows(a, b acceptor) bool { return a.origin() == b.origin() }

func (s *Store) origin() any  { return s.work }
func (m *Memory) origin() any { return m }

// errOtherStore is the answer to a message that the inbox has accepted and delivers itself, by a store of which this one cannot know that it
// has the same rows. It is no duplicate: nobody has handled it.
var errOtherStore = errors.New("inboxstore: the message is delivered by the subscriber of a store on another unit of work, from the same tables; make the subscriber on the inbox of the handler's own")

// heldBy returns the claim under which an inbox delivers the message, or nil if a broker delivers it.
// The claim can belong to another store.
func heldBy(ctx context.Context, key inbox.Key) *claim {
	held := key.Claim
	if d := delivery.In(ctx); held == nil && d != nil && d.Stored != nil {
		held = d.Stored.Claim
	}
	if held == nil {
		given, _ := inbox.KeyFrom(ctx, key.Consumer, key.MessageID)
		held = given.Claim
	}
	if c, ok := held.(*claim); ok && c.key.Consumer == key.Consumer && c.key.MessageID == key.MessageID {
		return c
	}
	return nil
}

// WasAccepted reports whether the message that the inbox delivers under a key was accepted, and not taken over from a broker when a delivery had
// failed.
func WasAccepted(ctx context.Context, key inbox.Key) bool {
	if d := delivery.In(ctx); d != nil && d.Stored != nil {
		return !d.Stored.Broker
	}
	return key.Claim != nil
}

func (c *claim) begin() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open++
	c.fences++
}

func (c *claim) end(settled bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open--
	c.settled = c.settled || settled
}

func (c *claim) isSettled() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.settled
}

// transitioned records that the message is retrying or dead.
func (c *claim) transitioned() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settled, c.moved = true, true
}

func (c *claim) hasTransitioned() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.moved
}

// look gives how often the row was fenced, and whether its lease must be renewed: not while a
// handler's transaction has locked the row.
func (c *claim) look() (fences int, waits bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fences, c.open == 0 && !c.settled
}

// rolledBack reports whether a handler has had the message, and nothing of what it did was committed.
func (c *claim) rolledBack() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fences > 0 && c.open == 0 && !c.settled
}

// settle records that the row is finished, or that a handler failed without a transaction.
func (c *claim) settle(settled bool) {
	c.begin()
	c.end(settled)
}

// apart begins the messages of a batch that the inbox itself delivers by their claims, and then the others.
func apart(ctx context.Context, store acceptor, keys []inbox.Key, fence, begin beginFunc) ([]inbox.Outcome, error) {
	var claimed, others []int
	var twins [][]int
	rows := map[int64]bool{}
	for i, key := range keys {
		switch c := claimOf(store, key); {
		case c == nil:
			others = append(others, i)
		case rows[c.lease.Seq]: // under an old lease and a new one: by itself each shows which it has
			twins = append(twins, []int{i})
		default:
			rows[c.lease.Seq] = true
			claimed = append(claimed, i)
		}
	}
	outcomes := make([]inbox.Outcome, len(keys))
	for _, slots := range append([][]int{claimed}, twins...) {
		if err := fence.some(ctx, keys, slots, outcomes); err != nil {
			return nil, err
		}
	}
	return outcomes, begin.some(ctx, keys, others, outcomes)
}

// beginFunc begins messages in the unit of work of ctx, one outcome a key.
type beginFunc func(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error)

// some begins those of the keys that have these slots.
func (f beginFunc) some(ctx context.Context, keys []inbox.Key, slots []int, outcomes []inbox.Outcome) error {
	if len(slots) == 0 {
		return nil
	}
	part := make([]inbox.Key, len(slots))
	for n, i := range slots {
		part[n] = keys[i]
	}
	found, err := f(ctx, part)
	for n, outcome := range found {
		outcomes[slots[n]] = outcome
	}
	return err
}
