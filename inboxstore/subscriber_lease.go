package inboxstore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// claim holds a subscriber's lease on a row of inbox_stored, and the state of that delivery. For a
// message that Accept stored, it is also the value of inbox.Key.Claim.
type claim struct {
	lease          outboxstore.Lease
	store          acceptor
	key            inbox.Key
	acked          <-chan struct{}
	state          *delivery.Delivery
	stored         delivery.Stored // state.Stored
	withdrawn      atomic.Bool     // the lease was lost before a late start
	obsolete       atomic.Bool     // see [claim.isObsolete]
	retry          bool            // the row is in the retry queue
	ordered        bool            // the row has an ordering key
	failedBefore   bool            // an earlier delivery has failed
	mayHaveCrashed bool            // an earlier claim has ended without a failure

	readHistory sync.Once // sets neverFailed and historyErr
	neverFailed bool
	historyErr  error

	mu      sync.Mutex
	open    int       // open transactions that have fenced the row (see Store.fence)
	fences  int       // number of times that the row was fenced
	settled bool      // the outcome is stored, so the subscriber has nothing to write
	moved   bool      // Postpone or Bury has committed
	until   time.Time // the lease lasts at least until this time, by the local clock
}

// String identifies the row. It never includes the lease token.
func (c *claim) String() string { return c.lease.String() }

// onlyWaited implements [delivery.Stored.OnlyWaited] for a retry without counted failures. A replay resets
// the failure count, so only the row's last error shows whether the message has ever failed.
func (c *claim) onlyWaited() (bool, error) {
	c.readHistory.Do(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c.state), settleTimeout)
		defer cancel()
		c.neverFailed, c.historyErr = c.store.lifecycle().(starter).neverFailed(ctx, c)
	})
	return c.neverFailed, c.historyErr
}

// neverWaited implements [delivery.Stored.OnlyWaited] for all other messages.
func neverWaited() (bool, error) { return false, nil }

// claimOf returns the subscriber's lease in key.Claim, if that subscriber uses store or a store
// with the same rows. It returns nil otherwise.
func claimOf(store acceptor, key inbox.Key) *claim {
	if c, ok := key.Claim.(*claim); ok && sameRows(c.store, store) {
		return c
	}
	return nil
}

// sameRows reports whether two stores are known to share their rows. Comparing the stores directly
// is not enough, because an application can wrap a store or create two on one unit of work.
func sameRows(a, b acceptor) bool { return a.origin() == b.origin() }

func (s *Store) origin() any { return s.work }

// errOtherStore is returned when the subscriber and the handler use stores with the same tables but
// different units of work. The handler's store cannot recognize the subscriber's lease, so an
// unprocessed message looks like a duplicate. Skipping it would lose the message.
var errOtherStore = errors.New("inboxstore: the subscriber and the handler use the same inbox tables, but the subscriber's store was created on another unit of work; pass the handler's inbox store to NewSubscriber")

// heldBy returns the lease under which an inbox subscriber is delivering the message, or nil if the
// message comes directly from a broker. The subscriber may use a different store than the caller.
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

// WasAccepted reports whether the message being delivered was stored by Accept. It returns false
// for a message that came from a broker, including a delayed retry of such a message.
//
// Deprecated: WasAccepted is internal plumbing. It keeps working, but applications should not use
// it.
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

// transitioned records that Postpone or Bury has stored the failed message as retrying or dead, so
// the subscriber must not update its row after the ack or nack.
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

// renewalState returns how many attempts were made to finish the message, and whether the subscriber must
// still renew the lease. Renewal is unnecessary while a handler's transaction locks the row, and
// after the result of the delivery is stored.
func (c *claim) renewalState() (fences int, renew bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fences, c.open == 0 && !c.settled
}

// rolledBack reports whether a handler has started on the message and all of its transactions have
// rolled back.
func (c *claim) rolledBack() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fences > 0 && c.open == 0 && !c.settled
}

// settle records whether a write outside the handler's transaction has stored the message's result.
// If it has, the subscriber does not update the row. If not, the write counts as a rolled-back
// transaction.
func (c *claim) settle(settled bool) {
	c.begin()
	c.end(settled)
}

// fenceOrBegin returns the TryBegin outcome for each key of a batch. It splits the keys in two:
//   - Messages that Accept stored and that store is delivering already have an inbox row. The fence
//     argument marks them as processed.
//   - For the others, the begin argument inserts inbox rows.
func fenceOrBegin(ctx context.Context, store acceptor, keys []inbox.Key, fence, begin beginFunc) ([]inbox.Outcome, error) {
	var claimed, others []int
	var twins [][]int
	rows := map[int64]bool{}
	for i, key := range keys {
		switch c := claimOf(store, key); {
		case c == nil:
			others = append(others, i)
		case rows[c.lease.Seq]: // an old and a new lease on one row; fence separately to see which is valid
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

// beginFunc performs TryBegin for several keys in the unit of work of ctx. It returns one outcome
// per key.
type beginFunc func(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error)

// some calls f for the keys at the indexes in slots, and writes the results to the same indexes of
// outcomes.
func (f beginFunc) some(ctx context.Context, keys []inbox.Key, slots []int, outcomes []inbox.Outcome) error {
	if len(slots) == 0 {
		return nil
	}
	part := keys
	if len(slots) < len(keys) {
		part = make([]inbox.Key, len(slots))
		for n, i := range slots {
			part[n] = keys[i]
		}
	}
	found, err := f(ctx, part)
	for n, outcome := range found {
		outcomes[slots[n]] = outcome
	}
	return err
}

// fence marks accepted messages as processed if their lease tokens are still current, so the lease
// token acts as a fencing token. It runs as the first statement in the unit of work of ctx. No two
// keys may refer to the same row. Each outcome is one of:
//   - [inbox.Fresh]: the message is processed if the transaction commits. It cannot be claimed
//     again while the transaction is open.
//   - [inbox.Duplicate]: another delivery has processed the message.
//   - [inbox.InFlight]: the lease is lost, and the message is not processed yet.
func (s *Store) fence(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error) {
	outcomes, fenced := make([]inbox.Outcome, len(keys)), make([]bool, len(keys))
	claims, leases := make([]*claim, len(keys)), make([]outboxstore.Lease, len(keys))
	for i, key := range keys {
		c := claimOf(s, key)
		claims[i], leases[i], outcomes[i] = c, c.lease, inbox.InFlight
		c.begin()
	}
	defer func() {
		for i, c := range claims {
			if !fenced[i] {
				c.end(outcomes[i] == inbox.Duplicate)
			}
		}
	}()
	current, err := s.complete(ctx, leases)
	if err != nil {
		return outcomes, fmt.Errorf("inboxstore: mark a message stored with Accept as processed: %w", err)
	}
	for i, c := range claims {
		if !current[c.lease.Seq] {
			state, _, err := s.find(ctx, keys[i])
			if err != nil {
				return outcomes, err
			}
			if state == stateProcessed {
				outcomes[i] = inbox.Duplicate
			}
			continue
		}
		if err := s.work.AfterEnd(ctx, c.end); err != nil {
			return outcomes, err
		}
		outcomes[i], fenced[i] = inbox.Fresh, true
	}
	return outcomes, nil
}

// complete marks messages as processed in the transaction of ctx, if their leases are still
// current. It returns the row numbers of the messages that it marked.
func (s *Store) complete(ctx context.Context, leases []outboxstore.Lease) (seqs map[int64]bool, err error) {
	statement, args, err := s.fenceStatement(leases)
	if err != nil {
		return nil, err
	}
	seqs = make(map[int64]bool, len(leases))
	var row fencedRow
	dest := []any{&row.value}
	read := func(scan func(...any) error) error {
		if err := scan(dest...); err != nil {
			return err
		}
		seq, err := row.parse()
		seqs[seq] = true
		return err
	}
	err = s.db.WhileSmall(ctx, "before_"+statement, func() error { return s.runner().Each(ctx, statement, args, read) })
	if err == nil && len(seqs) > 0 {
		err = errors.Join(s.keepTables(ctx, row.path), s.execIfDefined(ctx, "fence_ledger", args...))
	}
	return seqs, err
}

// fencedRow is a result of the fence statement.
type fencedRow struct {
	value any // the row number, or text with the row number and the search path
	path  string
}

// parse returns the row number, and sets r.path.
func (r *fencedRow) parse() (seq int64, err error) {
	var text string
	switch v := r.value.(type) {
	case string:
		text = v
	case []byte:
		text = string(v)
	default:
		text = fmt.Sprint(v)
	}
	text, r.path, _ = strings.Cut(text, " ")
	return strconv.ParseInt(text, 10, 64)
}

// fenceStatement returns the name and arguments of the statement that marks the leased messages as
// processed. fence_ledger takes the arguments of fence, so it rules out fence_one.
func (s *Store) fenceStatement(leases []outboxstore.Lease) (statement string, args []any, err error) {
	if len(leases) == 1 && s.has("fence_one") && !s.has("fence_ledger") {
		return "fence_one", []any{leases[0].Seq, leases[0].Receipt}, nil
	}
	text, err := wireLeases(leases)
	return "fence", []any{text}, err
}

// wireLeases encodes leases as JSON, for use as a single statement parameter.
func wireLeases(leases []outboxstore.Lease) (string, error) {
	type wireLease struct {
		Seq     int64  `json:"seq"`
		Receipt string `json:"receipt"`
	}
	list := make([]wireLease, len(leases))
	for i, l := range leases {
		list[i] = wireLease{l.Seq, l.Receipt}
	}
	text, err := json.Marshal(list)
	return string(text), err
}

// execIfDefined runs the named SQL statement, or does nothing if the dialect does not define it. Some
// databases need such a follow-up statement for a step that others perform in one.
func (s *Store) execIfDefined(ctx context.Context, name string, args ...any) error {
	if !s.has(name) {
		return nil
	}
	return s.runner().Each(ctx, name, args, func(func(...any) error) error { return nil })
}

// completeOwn runs complete in a separate transaction. It ignores the cancellation of ctx, because
// messages that were already handled must still be marked as processed.
func (s *Store) completeOwn(ctx context.Context, leases []outboxstore.Lease) (seqs map[int64]bool, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	err = s.runner().OwnPlain(ctx, func(ctx context.Context) error {
		seqs, err = s.complete(ctx, leases)
		return err
	})
	return seqs, err
}

const settleTimeout = 10 * time.Second

// completeUnhandled finishes an accepted message that a middleware acked without running the
// handler. It deletes the message's inbox row, so that a later message with the same ID is not
// skipped as a duplicate. A message from a broker that is filtered out in this way leaves no inbox
// row either.
func (s *Store) completeUnhandled(ctx context.Context, held *claim) error {
	held.begin()
	err := s.runner().Own(ctx, func(ctx context.Context) error {
		if current, err := s.complete(ctx, []outboxstore.Lease{held.lease}); err != nil || !current[held.lease.Seq] {
			return cmp.Or(err, inbox.ErrInFlight)
		}
		if _, err := s.runner().Exec(ctx, "forget", held.key.Consumer, held.key.MessageID); err != nil {
			return err
		}
		_, err := s.runner().Exec(ctx, "unstage", held.key.Consumer, held.key.MessageID)
		return err
	})
	held.end(err == nil)
	return err
}
