package rowclaim

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Claim holds a subscriber's lease on a row of inbox_stored, and what the store's transactions have done with that
// row. The subscriber embeds it in the value of inbox.Key.Claim and delivery.Stored.Claim.
type Claim struct {
	Lease  storage.Lease
	Store  Store
	Key    inbox.Key
	Acked  <-chan struct{} // closed when the message is acked
	Stored delivery.Stored // the value to which the delivery's Stored points

	InRetryQueue   bool // the row is in the retry queue
	HasOrderingKey bool // the row has an ordering key
	FailedBefore   bool // an earlier delivery has failed

	mu          sync.Mutex
	openFences  int // open transactions that have fenced the row
	totalFences int // number of times that the row was fenced
	progress    progress
	openWrites  int       // running calls of [Claim.Write]
	writeEnded  time.Time // when the latest one returned
}

// Store is the store that has a claimed row. A handler can use another store, which then passes these calls on.
// storeapi.Inbox describes them.
type Store interface {
	UnitOfWork() *uow.UnitOfWork
	FailureCount(ctx context.Context, key inbox.Key) (int, error)
	StoreSuccess(ctx context.Context, key inbox.Key) error
	Bury(ctx context.Context, dead inbox.Dead, details delivery.Details) error
	Postpone(
		ctx context.Context,
		p delivery.Postponed,
		backoff func(attempts int) time.Duration,
		details delivery.Details,
	) (attempts int, wait time.Duration, err error)
}

// In returns the claim that value is or embeds, or nil.
func In(value any) *Claim {
	holder, ok := value.(interface{ claim() *Claim })
	if !ok {
		return nil
	}
	return holder.claim()
}

// claim is promoted to the subscriber's type, in which [In] thereby finds c.
func (c *Claim) claim() *Claim { return c }

// progress says whether the outcome of a delivery is stored. It only advances.
type progress uint8

const (
	claimNeedsWrite     progress = iota // the subscriber must still write the outcome
	claimNothingToWrite                 // the outcome is stored, so the subscriber has nothing to write
	claimFailureStored                  // likewise, and the outcome is a failure that Postpone or Bury has stored
)

// String identifies the row. It never includes the lease token.
func (c *Claim) String() string { return fmt.Sprintf("stored message %d", c.Lease.Seq) }

// Accepted returns the subscriber's lease in key.Claim, if that subscriber's store uses work. It returns nil
// otherwise.
func Accepted(work *uow.UnitOfWork, key inbox.Key) *Claim {
	if c := In(key.Claim); c != nil && c.BelongsTo(work) {
		return c
	}
	return nil
}

// BelongsTo reports whether the subscriber's store uses work. Stores on the same unit of work count as one, because an
// application can create several.
func (c *Claim) BelongsTo(work *uow.UnitOfWork) bool { return c.Store.UnitOfWork() == work }

// ScopeIn returns the scope in which the writes for the claimed row can share transactions of work with others; see
// groupcommit.Writer.Write. That is the context of the subscription, with whose values the row was claimed. ScopeIn
// returns nil if c is nil or belongs to another unit of work.
func (c *Claim) ScopeIn(work *uow.UnitOfWork) context.Context {
	if c == nil || !c.BelongsTo(work) {
		return nil
	}
	return c.Stored.Subscription
}

// OfMessage returns the lease under which an inbox subscriber is delivering the message, or nil if the
// message comes directly from a broker. The subscriber may use a different store than the caller.
func OfMessage(ctx context.Context, key inbox.Key) *Claim {
	// The lease can be in three places: in the caller's key, in the delivery of ctx, or in the key that the subscriber
	// has put into the message's context.
	claim := key.Claim
	if d := delivery.FromContext(ctx); claim == nil && d != nil && d.Stored != nil {
		claim = d.Stored.Claim
	}

	if claim == nil {
		given, _ := delivery.KeyFrom(ctx, key.Consumer, key.MessageID)
		claim = given.Claim
	}

	// A handler can pass its context to a call about another message, to which its lease does not apply.
	if c := In(claim); c != nil && c.Key.Consumer == key.Consumer && c.Key.MessageID == key.MessageID {
		return c
	}

	return nil
}

// BeginFence records that a transaction is about to fence the row. Every call needs a call of
// EndFence.
func (c *Claim) BeginFence() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.openFences++
	c.totalFences++
}

// Values for the argument of EndFence.
const (
	withOutcome    = true
	withoutOutcome = false
)

// EndFence records the end of a transaction that BeginFence has announced. outcomeStored is true if that transaction
// has stored the delivery's outcome, which leaves the subscriber nothing to write.
func (c *Claim) EndFence(outcomeStored bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.openFences--
	if outcomeStored && c.progress == claimNeedsWrite {
		c.progress = claimNothingToWrite
	}
}

// Write calls write, which can lock the row without ending its renewals. A renewal skips a locked row, so the call is
// noted for [Claim.WasWritingSince].
func (c *Claim) Write(write func() error) error {
	c.mu.Lock()
	c.openWrites++
	c.mu.Unlock()

	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.openWrites--
		c.writeEnded = time.Now()
	}()

	return write()
}

// WasWritingSince reports whether a call of [Claim.Write] has been running at some time since t.
func (c *Claim) WasWritingSince(t time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.openWrites > 0 || !c.writeEnded.Before(t)
}

// HasNothingToWrite reports whether the subscriber has nothing left to write for this delivery, because its outcome is
// stored or the row no longer belongs to it. It is true whenever [Claim.IsFailureStored] is.
func (c *Claim) HasNothingToWrite() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.progress != claimNeedsWrite
}

// NoteFailureStored records that Postpone or Bury has stored the failed message as retrying or dead, so
// the subscriber must not update its row after the ack or nack.
func (c *Claim) NoteFailureStored() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.progress = claimFailureStored
}

// IsFailureStored reports whether Postpone or Bury has stored the failed message as retrying or dead.
func (c *Claim) IsFailureStored() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.progress == claimFailureStored
}

// RenewalState returns how often the row has been fenced, and whether the subscriber must still renew the lease.
// Renewal is unnecessary while a handler's transaction locks the row, and after the outcome of the delivery is stored.
// A caller can compare two results of fences to detect a transaction that began and ended between its calls.
func (c *Claim) RenewalState() (fences int, renew bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.totalFences, c.openFences == 0 && c.progress == claimNeedsWrite
}

// RolledBack reports whether a handler has started on the message and all of its transactions have
// rolled back.
func (c *Claim) RolledBack() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.totalFences > 0 && c.openFences == 0 && c.progress == claimNeedsWrite
}

// NoteNothingToWrite records that the subscriber must not update the row, because a write outside the handler's
// transaction has stored the outcome, or the row no longer belongs to this delivery. It is recorded as a fence
// that has ended with an outcome.
func (c *Claim) NoteNothingToWrite() {
	c.BeginFence()
	c.EndFence(withOutcome)
}

// NoteRolledBack records that a handler in leased mode has stored no outcome. It counts a fence that has ended without
// one, so that [Claim.RolledBack] treats the run like a rolled-back transaction.
func (c *Claim) NoteRolledBack() {
	c.BeginFence()
	c.EndFence(withoutOutcome)
}

// IsAcked reports whether the delivery has been acked. An ack deletes the row of a delayed retry,
// and a middleware may ack before the handler runs. In that case the missing row does not mean that
// the message was processed, so the handler must still run.
func (c *Claim) IsAcked() bool {
	select {
	case <-c.Acked:
		return true
	default:
		return false
	}
}

// OfDelivery returns the lease of the delivery in ctx, or nil if its message comes from a broker.
func OfDelivery(ctx context.Context) *Claim {
	d := delivery.FromContext(ctx)
	if d == nil || d.Stored == nil {
		return nil
	}

	return In(d.Stored.Claim)
}
