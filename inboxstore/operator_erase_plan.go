package inboxstore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// erasePlan describes how an erasure changes one consumer's rows of one message. Store and Memory
// share it, and a dry run reports its counts.
type erasePlan struct {
	rows    []*fact // the selected stored rows that are not yet erased
	cancel  bool    // the message is unfinished or dead
	mark    bool    // the message is processed, and needs a new row for its mark
	failure bool    // the failure count is deleted
	stored  bool    // the message has an inbox row or a stored row, selected or not
	tenant  string  // the message's tenant, if known
	counts  inbox.EraseResult

	unverified bool // the message is not selected, but may be a copy of the tenant's outbox message
}

// planErasure returns the plan for c. attempts holds the number of recorded attempts per tenant.
//
// A row may lack its tenant, for example if the message failed before a middleware computed it.
// Such a row is selected together with the message's other rows. Rows of another tenant are never
// selected: two tenants can use one message ID, if the first message is dead.
func planErasure(e inbox.Erasure, c *messageRows, attempts map[string]int) (p erasePlan) {
	p.stored = c.inboxRow != nil || len(c.stored) > 0

	// The rows that name a tenant. The tenant of the first one owns the ID.
	named := slices.Concat([]*fact{c.inboxRow, c.current()}, c.stored)
	named = slices.DeleteFunc(named, func(f *fact) bool { return f == nil || f.Tenant == "" })

	namesTenant := func(f *fact) bool { return f.Tenant == e.Tenant }
	if e.Tenant != "" && attempts[e.Tenant] == 0 && !slices.ContainsFunc(named, namesTenant) {
		return p
	}

	selects := func(tenant string) bool { return e.Tenant == "" || tenant == "" || tenant == e.Tenant }
	p.tenant = e.Tenant
	if len(named) > 0 {
		p.tenant = named[0].Tenant
	}

	for _, row := range c.stored {
		if selects(row.Tenant) && !row.Erased {
			p.rows = append(p.rows, row)
		}
	}

	current := c.current()
	foreign := current != nil && !selects(current.Tenant) // canceling could hit another tenant's message
	for tenant, n := range attempts {
		if selects(tenant) {
			p.counts.Errors += n
		} else if len(named) == 0 {
			foreign = true
		}
	}

	if c.inboxRow != nil {
		p.cancel = c.inboxRow.state != stateProcessed
	} else {
		p.cancel = c.failure != nil || (current != nil && current.state != recordProcessed)
	}

	p.cancel = p.cancel && selects(p.tenant) && !foreign

	// A processed message needs a new row for its mark, unless one of its rows remains in the main queue.
	remainsInMainQueue := func(f *fact) bool {
		return f.queue == c.consumer && (f.state == recordProcessed || !selects(f.Tenant))
	}
	processed := c.inboxRow != nil && c.inboxRow.state == stateProcessed
	p.mark = processed &&
		selects(p.tenant) &&
		!rowformat.IsDeadHookConsumer(c.consumer) &&
		!slices.ContainsFunc(c.stored, remainsInMainQueue)

	p.counts.Messages = len(p.rows)
	p.failure = c.failure != nil && selects(p.tenant)
	if p.failure {
		p.counts.Errors++
	}

	if p.cancel {
		p.counts.Canceled = 1
		if !slices.Contains(p.rows, current) { // only the broker has the message
			p.counts.Messages++
		}
	}

	return p
}

func (p erasePlan) isEmpty() bool { return p.counts == inbox.EraseResult{} }

// writes reports whether the plan changes any row. A plan that only adds a mark has no counts.
func (p erasePlan) writes() bool { return p.mark || !p.isEmpty() }

// coversID reports whether e applies to a row with the given ID.
func coversID(e inbox.Erasure, id string) bool {
	return e.MessageID == "" || e.MessageID == id || ident.IsReusedOf(id, e.MessageID)
}

// mayHaveTenant reports whether the application's middlewares may still reveal the tenant of a row
// that has none.
func mayHaveTenant(origin rowformat.Origin) bool { return origin.Broker && !origin.KeyConfirmed }

// eraseProgress sums the results of an erasure.
type eraseProgress struct {
	total  inbox.EraseResult
	locked int // messages that another transaction locked for too long
}

func (p *eraseProgress) add(counts inbox.EraseResult) {
	p.total.Messages += counts.Messages
	p.total.Canceled += counts.Canceled
	p.total.Errors += counts.Errors
}

func (p *eraseProgress) result(err error) (inbox.EraseResult, error) {
	if err == nil && p.locked > 0 {
		err = fmt.Errorf("running handlers or other transactions lock %d of the messages; repeat the erasure when they have finished: %w", p.locked, inbox.ErrInFlight)
	}
	return p.total, wrap("erase", err)
}

// A handler can erase its own tenant. Erase cannot wait for that handler, and must not cancel its
// message. The handler's own messages are therefore erased by the transaction that finishes them.

// eraseCaller is the handler or dead hook that has called Erase.
type eraseCaller struct {
	*delivery.Handling
	ctx context.Context // may carry a transaction
	own []messageRef    // its messages that the erasure may select; empty if no handler is the caller
}

// callerOf returns the handler to which ctx belongs, if it uses work.
func callerOf(ctx context.Context, work *uow.UnitOfWork, e inbox.Erasure) eraseCaller {
	c := eraseCaller{Handling: delivery.HandlingIn(ctx), ctx: ctx}
	usesWork := c.Work == work || (c.Mode != delivery.InLease && optional.InTransaction(ctx, work))
	if !usesWork {
		return c
	}

	// The later handlers of a shared transaction must not start with an erased message, and the
	// outbox's Erase could not see the output of the earlier ones.
	if c.Mode == delivery.InShared && !e.DryRun {
		c.RequireSeparate()
	}

	for _, key := range c.Keys() {
		m := messageRef{consumer: key.Consumer, id: key.MessageID}
		if (e.Consumer == "" || e.Consumer == m.consumer) && coversID(e, m.id) && !slices.Contains(c.own, m) {
			c.own = append(c.own, m)
		}
	}

	return c
}

// errYield ends a handler's erasure, so that its rollback releases its own message.
var errYield = fmt.Errorf("another handler locks one of the messages; return this error, so that the erasure is retried: %w", inbox.ErrInFlight)

// yieldsTo reports whether the caller stops if m stays locked. Handlers that erase the same tenant lock
// each other's messages. All but the handler with the lowest ID stop, and they wait less than it does.
func (c eraseCaller) yieldsTo(m messageRef) bool {
	if c.Mode == delivery.InLease || len(c.own) == 0 { // the caller locks no message
		return false
	}

	precedes := func(own messageRef) bool {
		return cmp.Or(cmp.Compare(own.id, m.id), cmp.Compare(own.consumer, m.consumer)) < 0
	}
	return !slices.ContainsFunc(c.own, precedes)
}

// eraseOrYield erases a message to which the caller yields. It returns errYield if another transaction locks it.
func (r *eraser) eraseOrYield(ctx context.Context, m messageRef) error {
	const minWait = time.Millisecond // a lock timeout of zero means no limit
	plan, err := r.eraseMessage(ctx, r.erasure, m, max(r.op.dedup.lockWait/2, minWait))
	if r.isLocked(err) {
		plan, err = r.eraseAsCaller(lockedMessage{messageRef: m, plan: plan}, minWait)
	}
	if r.isLocked(err) {
		return errYield
	}

	return r.tally(plan, err)
}

// afterSuccess returns the plan for a running message, as it will be when the message is processed.
func (p erasePlan) afterSuccess() erasePlan {
	p.cancel = false
	p.counts.Canceled = 0
	p.counts.Messages = len(p.rows)
	return p
}

// eraseOwn erases a message of the calling handler. ctx is the handler's context.
func (r *eraser) eraseOwn(ctx context.Context, m messageRef) error {
	e := r.erasure
	if r.caller.Mode != delivery.InLease {
		return r.tally(r.eraseMessage(ctx, e, m, r.op.dedup.lockWait))
	}

	// In leased mode, the transaction that finishes the message has not begun yet, so the erasure is deferred.
	erase := func(ctx context.Context) error {
		_, err := r.eraseMessage(ctx, e, m, r.op.dedup.lockWait)
		return err
	}

	if !e.DryRun {
		deferred := r.caller.Defer(erase)
		if !deferred { // the handler has returned in the meantime
			return r.tally(r.eraseMessage(optional.Apart(ctx, r.op.db.Work()), e, m, r.op.dedup.lockWait))
		}
	}

	// A dry run counts what the deferred erasure will remove.
	dry := e
	dry.DryRun = true
	plan, err := r.eraseMessage(optional.Apart(ctx, r.op.db.Work()), dry, m, r.op.dedup.lockWait)
	return r.tally(plan.afterSuccess(), err)
}

// applyErasure carries out a plan. It returns errUnstable if the message has changed since c was read.
func (r *eraser) applyErasure(ctx context.Context, tx eraseTx, e inbox.Erasure, c *messageRows, plan erasePlan) error {
	if plan.cancel || plan.failure || plan.mark {
		// Create the failure count before deleting it. A handler that fails now must then wait for
		// this transaction, and requireUnerased sees the erasure.
		if _, err := r.op.db.Row(ctx, "fail", []any{c.consumer, c.id, "", "", 0}, new(int)); err != nil {
			return err
		}
		if _, err := r.op.db.Exec(ctx, "forget", c.consumer, c.id); err != nil {
			return err
		}
	}

	if err := r.op.lockCopies(ctx, tx.cancel, c, c.stored); err != nil {
		return err
	}

	rows := plan.rows
	if plan.cancel {
		seq, err := r.cancelErased(ctx, tx, c, plan.tenant)
		if err != nil {
			return err
		}

		r.op.queue.wakeAfterCommit(ctx, c.consumer)
		rows = slices.DeleteFunc(slices.Clone(rows), func(f *fact) bool { return !f.isOriginal })
		rows = append(rows, &fact{state: recordProcessed, Finding: inbox.Finding{Seq: seq}})
	}

	for _, row := range rows {
		if err := r.eraseRow(ctx, tx, row); err != nil {
			return err
		}
	}

	if plan.mark {
		if err := tx.insertMarks(ctx, inbox.Key{Consumer: c.consumer, MessageID: c.id}); err != nil {
			return err
		}
	}

	_, err := tx.erase.Exec(ctx, "delete_attempts", c.consumer, c.id, e.Tenant)
	return err
}

func (r *eraser) eraseRow(ctx context.Context, tx eraseTx, row *fact) error {
	if row.state != recordProcessed { // a dead or retrying copy that another delivery has superseded
		_, err := r.op.db.Exec(ctx, "unpostpone", row.queue, row.MessageID)
		return err
	}

	var editor any
	if row.isOriginal { // the line identifies the row as an original
		editor = rowformat.EditorLine(row.By)
	}

	if _, err := tx.erase.Exec(ctx, "erase", row.Seq, editor); err != nil {
		return err
	}

	_, err := tx.erase.Exec(ctx, "mark_erased", row.Seq)
	return err
}

// cancelErased cancels an unfinished or dead message, even if it is running, and returns its row
// number. A message that only its broker has gets an empty row, which carries the mark.
func (r *eraser) cancelErased(ctx context.Context, tx eraseTx, c *messageRows, tenant string) (seq int64, err error) {
	row := cmp.Or(c.current(), &fact{})
	if c.inboxRow == nil {
		for _, key := range c.keys(row) {
			key.Tenant = cmp.Or(key.Tenant, tenant)

			// A dead message has freed its idempotency key. Another tenant's key has another scope.
			if row.state == recordDead || row.Tenant != key.Tenant {
				key.IdempotencyKey = ""
			}

			state, _, err := r.op.dedup.begin(ctx, key)
			if err != nil {
				return 0, err
			}

			if state != stateFresh && key.IdempotencyKey != "" { // another message has the key
				key.IdempotencyKey = ""
				state, _, err = r.op.dedup.begin(ctx, key)
				if err != nil {
					return 0, err
				}
			}

			if state != stateFresh && key.MessageID == c.id { // the inbox row was inserted since c was read
				return 0, errUnstable
			}

			if state == stateFresh && key.MessageID != c.id { // markCanceled sets the time of the other row
				_, err := tx.cancel.Exec(ctx, "record", c.consumer, key.MessageID, stateProcessed, c.recordTime().UnixMicro())
				if err != nil {
					return 0, err
				}
			}
		}
	}

	seq = row.Seq
	if seq == 0 {
		seq, err = r.insertEmpty(ctx, c, tenant)
		if err != nil {
			return 0, err
		}
	}

	return seq, r.op.markCanceled(ctx, tx.cancel, c, seq)
}

func (r *eraser) insertEmpty(ctx context.Context, c *messageRows, tenant string) (seq int64, err error) {
	const (
		noMetadata = "{}"
		noError    = ""
		noAttempts = 0
	)

	topic := ""
	if c.failure != nil {
		topic = c.failure.Topic
	}

	_, err = r.op.db.Exec(ctx, "bury", c.consumer, c.id, topic, []byte{}, noMetadata, noError, noAttempts, tenant, nil)
	if err != nil {
		return 0, err
	}

	seq, _, err = r.op.retries.rows.findRecord(ctx, c.consumer, c.id)
	return seq, err
}
