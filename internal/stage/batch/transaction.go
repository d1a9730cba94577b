package batch

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/single"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/internal/uowapi"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file runs the transaction of one batch, in the leader's goroutine; see [batcher].
//
// A member is a message of the batch. The goroutine that delivers it waits until the leader replies that the message
// is finished, or sends it to a separate transaction.

// ErrOutput is returned if a [Func] returns messages but has no outbox. Watermill cannot
// publish those messages, because they do not belong to a single delivery.
var ErrOutput = errors.New("batch: the batch handler returned messages, but it has no outbox; configure Outbox")

// handleBatch handles the batch in one transaction. Any messages that this transaction did not process or
// skip are then handled one after another, each in a separate transaction.
func (b *batcher[E]) handleBatch(batch []*member) {
	remaining := b.handleTogether(batch, b.cfg.UnitOfWork.Retries)
	for _, m := range b.rerunMiddlewares(remaining) {
		<-m.sendToSeparateTx() // the message's own goroutine handles it, and the next message waits for that
	}
}

// handleTogether handles the messages of a batch in one transaction. It returns the messages that still need a separate
// transaction, for example all of them after a rollback. After a rollback, it also undoes the handler's changes to the
// messages, so that the next run sees them as they were delivered.
//
// retries is how many times the batch may still run again after a conflict with another transaction.
func (b *batcher[E]) handleTogether(batch []*member, retries int) (remaining []*member) {
	if len(batch) < 2 {
		return batch
	}

	t := &batchTx[E]{batcher: b, members: batch}

	// callInNewGoroutine turns a panic or runtime.Goexit in the handler into an error, so that the leader keeps
	// running.
	err := callInNewGoroutine(func(err *error) { *err = t.transact() })
	if err == nil {
		return t.reportCommitted()
	}

	restoreMessages(batch)

	if failure.IsPaused(err) { // no message has failed, so nothing is logged
		return batch
	}

	mayRetry := retries > 0 && b.work.Class(err) == dialect.Retryable
	if mayRetry && timeutil.SleepAfterConflict(batch[0].ctx, b.cfg.UnitOfWork.Retries-retries) {
		return b.handleTogether(b.rerunMiddlewares(batch), retries-1)
	}

	// If the batch handler has listed the failed messages, the others are retried together.
	if batchErr, ok := errors.AsType[E](err); ok {
		others, failed := t.partitionByFailure(batchErr)
		if len(failed) > 0 {
			others = b.handleTogether(b.rerunMiddlewares(others), b.cfg.UnitOfWork.Retries)
			return append(others, failed...)
		}
	}

	single.WithDeadlockRemedy(logBatchRolledBack, err).LogRepeating(b.cfg.Inbox.Logger, err, watermill.LogFields{
		"consumer": batch[0].key.Consumer,
		"messages": len(batch),
		"cause":    inbox.Clean(err.Error(), pipeline.ShortErrorLength),
	})

	return batch
}

// batchTx is one attempt to handle a batch in a single transaction.
type batchTx[E Errors] struct {
	batcher      *batcher[E]
	members      []*member
	poolSlot     *connpool.Request // the transaction's place in the pool's limit
	outcomes     []inbox.Outcome   // one per member
	firsts       *delivery.Firsts  // for each duplicate, the message that came first
	freshMembers []*member         // the members passed to the batch handler
	phaseStart   time.Time         // start of the current phase, if durations are measured
}

// transact inserts the inbox rows and calls the batch handler in one transaction.
func (t *batchTx[E]) transact() error {
	// The batch has the context values of its first message. The wrappers remove what applies to that message alone:
	// its cancellation, its transaction, and its correlation ID, which all outgoing messages would otherwise inherit.
	first := t.members[0]
	values := delivery.WithoutCorrelationID(uow.Detach(context.WithoutCancel(first.ctx)))

	// Cancel the transaction if the context of any message in the batch is canceled. The messages
	// are then handled separately, each with its own context.
	ctx, cancel := context.WithCancel(values)
	defer cancel()
	for _, m := range t.members {
		stop := context.AfterFunc(m.ctx, cancel)
		defer stop()
		defer m.msg.SetContext(m.ctx) // runHandler replaces it with a context that carries the transaction
	}

	t.poolSlot = t.batcher.tx.PoolRequest(ctx, first.key.Consumer, contextsOf(t.members)...)

	return t.batcher.work.Do(t.poolSlot, func(ctx context.Context) error {
		consumer := first.key.Consumer
		metrics := t.batcher.inbox.Metrics

		t.phaseStart = metrics.Now(ctx)
		err := t.insertRows(ctx)
		t.phaseStart = metrics.Stage.Since(ctx, t.phaseStart, consumer)
		if err != nil {
			return err
		}
		if len(t.freshMembers) == 0 {
			return nil
		}

		err = t.runHandler(ctx)
		t.phaseStart = metrics.Handler.Since(ctx, t.phaseStart, consumer)
		return err
	}, t.batcher.tx.TxOptions()...)
}

// insertRows inserts the inbox rows, and selects the new messages for the batch handler. It leaves out
// duplicates and messages that another delivery is handling.
func (t *batchTx[E]) insertRows(ctx context.Context) (err error) {
	// Without a store, all outcomes keep their zero value, which is Fresh.
	t.outcomes = make([]inbox.Outcome, len(t.members))

	if t.batcher.dedup != nil {
		t.firsts = new(delivery.Firsts)
		opts := delivery.BeginOptions{Claims: claimsOf(t.members), Firsts: t.firsts}

		t.outcomes, err = t.batcher.dedup.TryBeginBatch(ctx, keysOf(t.members), opts)
		if err != nil {
			return err
		}
	}

	for i, m := range t.members {
		if t.outcomes[i] == inbox.Fresh {
			t.freshMembers = append(t.freshMembers, m)
		}
	}

	return nil
}

// runHandler runs the batch handler and inserts the returned messages into the outbox.
func (t *batchTx[E]) runHandler(ctx context.Context) error {
	// tx learns how long the handler takes, so that it rejects a later message with too little time left.
	first := t.members[0]
	defer t.batcher.tx.RecordOtherRun(first.ctx, first.msg, first.queuedAt, time.Now())

	// If the handler ends the transaction itself, this callback finds out whether it has committed. The callback reads
	// handlerErr, which keeps its initial value after a panic. Confirm fails only without a transaction, and ctx has
	// one.
	handlerErr := failure.ErrDidNotReturn
	if t.batcher.dedup != nil {
		_ = uowapi.Confirm(ctx, func(ctx context.Context) (bool, error) {
			return t.confirmCommit(ctx, handlerErr)
		})
	}

	messages := make([]*message.Message, len(t.freshMembers))
	contexts := make([]context.Context, len(t.freshMembers)) // saved, because the handler can call SetContext
	keys := func() []inbox.Key { return keysOf(t.freshMembers) }
	for i, m := range t.freshMembers {
		// Each message keeps its own context values, such as a tenant set by a middleware. It gets the transaction and
		// the cancellation of the batch.
		//
		// Two values prevent waits that could never end. The request tells the pool's limit that a delivery caused by
		// the handler is nested in this transaction. Handling tells a store that the handler calls which inbox rows
		// this transaction has locked.
		ownCtx := connpool.WithRequest(inboxkey.WithTenant(m.ctx, m.key), t.poolSlot, new(ctxvalue.Node))
		inBatch := ctxvalue.WithValuesOf(ctx, uowapi.Attach(ownCtx, ctx))
		m.msg.SetContext(&delivery.Handling{Context: inBatch, Keys: keys})

		m.hasUsedCtx = true
		messages[i] = m.msg
		contexts[i] = m.msg.Context()
	}

	// Outgoing messages inherit the tenant of their context. The batch's output belongs to no single message, so it
	// gets a tenant only if all messages agree.
	handling := &delivery.Handling{Context: delivery.WithTenant(ctx, commonTenant(t.freshMembers)), Keys: keys}

	var produced []*message.Message
	t.beginEffects(ctx)
	produced, handlerErr = t.batcher.callHandler(handling, messages)
	t.endEffects(len(produced) > 0)
	if handlerErr != nil {
		return handlerErr
	}

	for _, messageCtx := range contexts {
		delivery.FromContext(messageCtx).RecordReturnedNil()
		if err := single.WriteBeforeCommit(messageCtx); err != nil {
			return err
		}
	}

	handlerErr = single.InsertOutput(handling, t.batcher.cfg.Outbox, produced)
	return handlerErr
}

// confirmCommit reports whether a handler that has ended the transaction itself has committed it, and reports such a
// commit for each message. handlerErr is the handler's result.
func (t *batchTx[E]) confirmCommit(ctx context.Context, handlerErr error) (committed bool, err error) {
	committed, err = t.batcher.inbox.RowsExist(ctx, keysOf(t.freshMembers))
	if err != nil {
		return false, err
	}

	if committed {
		for _, m := range t.freshMembers {
			t.batcher.inbox.ReportSelfCommit(m.ctx, m.key, handlerErr)
		}
	}
	return committed, nil
}

// beginEffects starts to record whether the handler has effects, such as writes or output, besides calling
// throttle.Intake. If a message that an intake has stored later dies, the library deletes the inbox row that this
// transaction has inserted, so that the message can pass this handler again. The row must stay if that second run
// would repeat other effects.
//
// The recording includes the duplicates. The batch's context has the delivery of the first message, which may be a
// duplicate, and effects with that context are recorded there.
func (t *batchTx[E]) beginEffects(ctx context.Context) {
	// The messages share one watch, because each intake's own writes must be excluded for all of them.
	writes := t.batcher.inbox.NewWriteWatch(ctx, t.members[0].key.Consumer)

	for _, m := range t.members {
		effects := delivery.FromContext(m.ctx).Effects()
		effects.Begin()
		effects.WatchWrites(writes)
	}
}

// endEffects gives every message the effects of the whole batch. A batch handler can write for one message with the
// context of another.
func (t *batchTx[E]) endEffects(hasOutput bool) {
	hasEffects := func(m *member) bool { return delivery.FromContext(m.ctx).Effects().Any() }
	batchHasEffects := slices.ContainsFunc(t.members, hasEffects) || hasOutput

	for _, m := range t.members {
		delivery.FromContext(m.ctx).Effects().End(batchHasEffects)
	}
}

// commonTenant returns the tenant of the members, or "" if they have different tenants.
func commonTenant(members []*member) string {
	tenant := members[0].key.Tenant
	if slices.ContainsFunc(members, func(m *member) bool { return m.key.Tenant != tenant }) {
		return ""
	}
	return tenant
}

// claimsOf returns, by message ID, the leases of the members that the inbox delivers.
//
// The store needs them to check that this process still has the lease of each stored message.
func claimsOf(members []*member) map[string]inbox.Claim {
	claims := map[string]inbox.Claim{}
	for _, m := range members {
		if d := delivery.FromContext(m.ctx); d != nil && d.Stored != nil {
			claims[m.key.MessageID] = d.Stored.Claim
		}
	}
	return claims
}

// callHandler runs the batch handler, for a whole batch or for a single message.
func (b *batcher[E]) callHandler(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
	produced, err := b.fn(ctx, slices.Clone(messages)) // fn may sort or filter the slice in place
	if err != nil {
		return nil, failure.WithReadableText(err)
	}
	if len(produced) > 0 && b.cfg.Outbox == nil {
		return nil, ErrOutput
	}

	// A message that the handler has nacked fails the batch. MarkAsLibraryError keeps the nack from counting as an
	// attempt.
	for i, msg := range messages {
		if failure.IsNacked(msg) {
			return nil, E{i: pipeline.MarkAsLibraryError(pipeline.ErrNacked)}
		}
	}

	return produced, nil
}

// reportCommitted records the result of each message of a committed batch, and lets its delivery return. It
// returns the messages that were left out because a concurrent delivery is handling them; each of
// those needs a separate transaction.
func (t *batchTx[E]) reportCommitted() (remaining []*member) {
	t.batcher.inbox.Metrics.Commit.Since(t.members[0].ctx, t.phaseStart, t.members[0].key.Consumer)

	for i, m := range t.members {
		switch t.outcomes[i] {
		case inbox.InFlight:
			remaining = append(remaining, m)
			continue
		case inbox.Duplicate:
			m.result = inboxkey.ReportDuplicate(m.msg, t.batcher.inbox.Metrics, m.key, t.firsts, t.batcher.cfg.Inbox.Logger)
		default:
			t.batcher.inbox.Metrics.Handled.Add(m.ctx, 1, m.key.Consumer)
		}

		m.sendFinished()
	}

	return remaining
}

// partitionByFailure splits the batch into the messages that the batch handler listed as failed in its
// BatchError, and the others. It returns no failed messages if the BatchError is empty or has an
// invalid index or a nil error. The whole batch then counts as failed.
//
// The caller reruns each listed message separately, because it may not be the cause: after one
// failed statement, PostgreSQL rejects all later ones.
func (t *batchTx[E]) partitionByFailure(batchErr E) (others, failed []*member) {
	failing := make(map[*member]bool, len(batchErr))
	for i, err := range batchErr {
		if i < 0 || i >= len(t.freshMembers) || err == nil {
			return nil, nil
		}
		failing[t.freshMembers[i]] = true
	}

	for _, m := range t.members {
		if failing[m] {
			failed = append(failed, m)
		} else {
			others = append(others, m)
		}
	}

	return others, failed
}
