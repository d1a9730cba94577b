package batch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/output"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/attempts"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/single"
	"github.com/watermill-inbox/watermill-inbox/internal/uowapi"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file runs one shared transaction, in the goroutine of a [leader]. The goroutines that deliver its messages
// wait meanwhile.
//
// A member is one of those messages. The leader either replies that the member is finished, or has its own goroutine
// handle it in a separate transaction. A round is one try to handle a group of members together. The pool limits how
// many handler transactions are open, and a slot is the permission to open one.

// maxRounds is how many times a group of messages is tried in a shared transaction, each time
// without the messages that failed before. After that, each remaining message gets a separate
// transaction.
const maxRounds = 4

// handleTogether handles the messages in one transaction, and returns those that need separate transactions. If a
// message fails, the others are retried together. If the transaction fails as a whole, or in every round,
// handleTogether suspends sharing for new messages too, unless the cause is a lock timeout. If the insert of the
// buffered output fails, it suspends the buffering, and repeats the round.
func (s *sharedStage) handleTogether(members []*member) (remaining []*member) {
	began := time.Now()
	for round := 1; len(members) > 1; round++ {
		t := &sharedTx{sharedStage: s, members: members, started: make([]*member, 0, len(members))}
		t.keys = func() []inbox.Key { return keysOf(t.members) }

		// A transaction can commit despite an error, if a handler calls Commit and then fails.
		err := callInNewGoroutine(t.transactWithRollbackHooks)
		committed := err == nil || t.committed
		if committed {
			t.dropIgnoredAfterCommit()
			return append(remaining, t.reportCommitted()...)
		}

		t.resetMembers()

		if failure.IsPaused(err) { // no message has failed, so nothing is logged
			return append(remaining, members...)
		}

		if errors.Is(err, errBufferedOutput) && len(t.failed) == 0 {
			t.logRolledBack(logSharedOutputSeparate, err)
			s.suspendOutputBuffering()
			round-- // no message has failed, and the next round does not buffer
			members = s.rerunMiddlewares(members)
			continue
		}

		failedAsWhole := len(t.failed) == 0
		if round == maxRounds || failedAsWhole {
			if s.work.Class(err) == dialect.LockTimeout {
				t.logRolledBack(logSharedLockTimeout, err)
			} else {
				t.logRolledBack(logSharingSuspended, err)
				s.suspendSharing(time.Since(began))
			}
			return append(remaining, members...)
		}

		t.logRolledBack(logSharedMessageFailed, err)

		others, failed := t.partitionByFailure()
		members = s.rerunMiddlewares(others)
		remaining = append(remaining, failed...)
	}

	return append(remaining, members...)
}

// resetMembers prepares the messages of a rolled-back transaction for their next run. It cancels the contexts of the
// past runs, undoes the handlers' changes to the messages, and drops the messages that the handlers returned.
func (t *sharedTx) resetMembers() {
	for _, m := range t.started {
		m.cancel(nil)
		m.hasUsedCtx = true
	}

	for _, m := range t.members {
		m.asDelivered.Restore(m.msg)
		m.produced = nil
		m.loan = nil
	}
}

// partitionByFailure splits the messages of a rolled-back transaction into those that share the next round, and those
// that need separate transactions. If the transaction never began, the canceled messages are in neither result:
// partitionByFailure tells their goroutines to handle them separately right away.
func (t *sharedTx) partitionByFailure() (others, failed []*member) {
	for _, m := range t.members {
		// A duplicate of a failed message would fail too, so the ID decides.
		hasFailedID := slices.ContainsFunc(t.failed, func(f *member) bool {
			return f.key.MessageID == m.key.MessageID
		})

		// All canceled messages leave together, because a rebalance cancels more of them than there are rounds.
		if !hasFailedID && m.ctx.Err() == nil {
			others = append(others, m)
			continue
		}

		neverBegan := t.outcomes == nil
		if neverBegan && m.ctx.Err() != nil {
			m.sendToSeparateTx() // do not keep a canceled message while the others wait for a slot
			continue
		}

		failed = append(failed, m)
	}

	return others, failed
}

// sharedTx is one shared transaction.
type sharedTx struct {
	*sharedStage
	members           []*member
	poolSlot          *connpool.Request // the transaction's place in the pool's limit
	outcomes          []inbox.Outcome   // one per member; nil until the transaction has begun
	insertsRowsSingly bool              // inbox rows are inserted one at a time
	output            *output.Shared    // nil if returned messages are inserted per message
	started           []*member         // members whose handler has started
	failed            []*member         // members whose handler has failed or has not returned yet
	ignored           []*member         // started members that a cqrs processor has ignored
	lastHandlerErr    error
	committed         bool                      // can be set despite an error, if a handler has committed
	phaseStart        time.Time                 // start of the current phase, if durations are measured
	fastestRun        time.Duration             // the fastest run of the handler
	slowRunTimer      *time.Timer               // see startSlowRunTimer
	timedRun          atomic.Pointer[sharedRun] // the run that slowRunTimer cancels
	keys              func() []inbox.Key        // of all members

	histories map[*member]delivery.History // of the ignored members; nil until their rows are deleted
}

// transactWithRollbackHooks runs the transaction. If it does not commit, it runs the handlers' rollback hooks. It
// stores its result in *err before that, so that a hook that panics does not replace it; see [callInNewGoroutine].
func (t *sharedTx) transactWithRollbackHooks(err *error) {
	defer func() {
		for _, m := range t.started {
			if !t.committed {
				const committed = false
				defer m.loan.Settle(committed) // in reverse order, even if a hook panics
			}
		}
	}()

	*err = t.transact()
	if *err != nil {
		*err = failure.WithReadableText(*err)
	}
}

// transact runs the handlers in a transaction that uses the context of the first message. After a rollback,
// t.failed has the messages that have probably caused it.
func (t *sharedTx) transact() error {
	first := t.members[0]
	t.poolSlot = t.tx.PoolRequest(first.ctx, first.key.Consumer, contextsOf(t.members)...)

	err := t.work.Do(t.poolSlot, t.handleAll, t.tx.TxOptions()...)
	if err == nil {
		return nil
	}
	if t.committed { // a handler has committed, and then failed
		return err
	}

	switch {
	case errors.Is(err, errBufferedOutput) && first.ctx.Err() == nil:
		// The next round inserts the output per message, which identifies the failed message.

	case dberror.Aborted(err):
		// The database aborted the transaction, probably because a handler ignored a failed
		// statement. The abort may not show until the next handler runs, so treat the last two
		// messages as failed.
		t.failed = t.started[max(0, len(t.started)-2):]

	case len(t.failed) == 0 && first.ctx.Err() != nil:
		// The transaction was canceled together with the message whose context it uses.
		t.failed = t.members[:1]

	case t.outcomes == nil:
		// The transaction did not begin. Any canceled message ends the wait for a slot.
		isLive := func(m *member) bool { return m.ctx.Err() == nil }
		t.failed = slices.DeleteFunc(slices.Clone(t.members), isLive)
	}

	return err
}

// handleAll is the body of the transaction. It inserts the inbox rows, runs the handler for each new message,
// and inserts the buffered output.
func (t *sharedTx) handleAll(ctx context.Context) error {
	// The hook learns the outcome even if a handler ends the transaction itself. ctx carries a transaction, so the hook
	// can be registered.
	_ = backend.Of(t.work).AfterEnd(ctx, func(committed bool) { t.committed = committed })

	t.phaseStart = t.inbox.Metrics.Now(ctx)
	allowCommit, err := t.insertRows(ctx)
	if err != nil {
		return err
	}
	t.phaseStart = t.inbox.Metrics.Stage.Since(ctx, t.phaseStart, t.members[0].key.Consumer)

	t.enableOutputBuffer(ctx)

	for i := range t.members {
		if t.insertsRowsSingly {
			err := t.insertRow(ctx, i)
			if errors.Is(err, uow.ErrEnded) {
				// The previous handler committed or rolled back the transaction. After this return,
				// work.Do calls t.confirmCommit to find out which.
				return nil
			}
			if err != nil {
				return err
			}
		}
		if t.outcomes[i] != inbox.Fresh {
			continue
		}

		if err := t.runHandler(ctx, i); err != nil {
			return err
		}
		if err := t.flushOutputIfFull(); err != nil {
			return err
		}
	}

	// allowCommit removes the store's protection against a handler's commit. It precedes the flush, because it fails
	// if a handler has run ROLLBACK. The flush would then run outside any transaction, and commit the output of
	// messages that are not processed.
	if err := allowCommit(ctx); err != nil {
		return err
	}
	if err := t.flushOutput(); err != nil {
		return err
	}

	err = t.dropIgnored(ctx)
	if errors.Is(err, uow.ErrEnded) { // the last handler has ended the transaction, as above
		return nil
	}
	if err != nil {
		return err
	}
	if err := t.requireNoneLost(); err != nil {
		return err
	}

	for _, m := range t.started {
		if err := m.ctx.Err(); err != nil { // canceled while later messages were being handled
			t.failed = []*member{m}
			return err
		}
	}

	// The fastest run and the pool's limit determine how many shared transactions run concurrently from now on.
	anyHandlerRan := len(t.started) > 0
	t.recordHandlerTime(anyHandlerRan, t.fastestRun, t.poolSlot.Limit())
	return nil
}

// insertRows inserts the inbox rows of all messages if the store supports that. Otherwise it sets
// t.insertsRowsSingly, so that each row is inserted just before its handler runs. The caller must call
// allowCommit before the commit; see [dedupapi.Protocol.TryBeginShared].
func (t *sharedTx) insertRows(ctx context.Context) (allowCommit func(context.Context) error, err error) {
	t.outcomes = make([]inbox.Outcome, len(t.members))

	// TryBeginShared would skip any logic that a wrapper adds to TryBegin.
	if !t.isWrapped {
		// The store records in firsts why a message is a duplicate, and reportCommitted reports that reason.
		firsts := new(delivery.Firsts)
		for _, m := range t.members {
			m.firsts = firsts
		}

		outcomes, allowCommit, err := t.dedup.TryBeginShared(ctx, keysOf(t.members), firsts)
		if !errors.Is(err, errors.ErrUnsupported) {
			t.outcomes = outcomes
			return allowCommit, err
		}
	}

	t.insertsRowsSingly = true
	for i := range t.outcomes {
		t.outcomes[i] = inbox.InFlight // placeholder until the row is inserted
	}

	// Nothing keeps a handler from committing now, so t.confirmCommit must find out whether one has.
	doNothing := func(context.Context) error { return nil }
	return doNothing, uowapi.Confirm(ctx, t.confirmCommit)
}

// insertRow inserts the inbox row of member i, and stores the result in t.outcomes. It sets the member's firsts as
// insertRows does.
func (t *sharedTx) insertRow(ctx context.Context, i int) error {
	m := t.members[i]

	outcome, firsts, err := inboxkey.TryBegin(ctx, t.store, &m.key)
	if err != nil {
		return err
	}
	m.firsts = firsts

	// A concurrent delivery is handling this message. Fail the shared transaction and retry the
	// message separately, so that the other messages do not wait for that delivery. On some
	// databases, the lock conflict has aborted the transaction anyway.
	if outcome == inbox.InFlight {
		t.failed = []*member{m}
		return inbox.ErrInFlight
	}

	t.outcomes[i] = outcome
	return nil
}

// confirmCommit is the [uowapi.Confirm] callback that runs if a handler committed or rolled back the shared
// transaction. It reports a commit if the inbox rows of all messages handled so far exist. In that
// case it reports that the handler of the last message committed.
func (t *sharedTx) confirmCommit(ctx context.Context) (committed bool, err error) {
	if len(t.started) == 0 {
		return false, nil
	}

	committed, err = t.inbox.RowsExist(ctx, keysOf(t.started))
	if err != nil {
		return false, err
	}

	if committed {
		last := t.started[len(t.started)-1]
		t.inbox.ReportSelfCommit(last.ctx, last.key, t.lastHandlerErr)
	}
	return committed, nil
}

// maxSharedRun limits how long a handler can run in a shared transaction, where other messages wait for the
// commit. The limit does not apply in a separate transaction.
const maxSharedRun = 5 * time.Second

var errSharedRunTooSlow = fmt.Errorf("the handler exceeded the %s limit for a shared transaction", maxSharedRun)

// errNeedsSeparateTx fails a run that has called [delivery.Handling.RequireSeparate], so that it is repeated alone.
var errNeedsSeparateTx = errors.New("the handler called Erase, which needs a separate transaction")

// sharedRun is one run of a handler in a shared transaction. Its fields share an allocation.
type sharedRun struct {
	slotNode ctxvalue.Node
	handling delivery.Handling
	cancel   context.CancelCauseFunc
}

// startSlowRunTimer cancels run after maxSharedRun. All runs of the transaction reuse one timer. A timer that has fired
// cannot cancel a later run, because a slow run fails the transaction, so no run follows it.
func (t *sharedTx) startSlowRunTimer(run *sharedRun) {
	t.timedRun.Store(run)
	if t.slowRunTimer == nil {
		t.slowRunTimer = time.AfterFunc(maxSharedRun, func() { t.timedRun.Load().cancel(errSharedRunTooSlow) })
	} else {
		t.slowRunTimer.Reset(maxSharedRun)
	}
}

// runHandler runs the handler for member i, and adds that member to t.started. The member stays in t.failed unless the
// handler succeeds, or cqrs ignores it. After a success, its produced field has the messages that the handler returned.
func (t *sharedTx) runHandler(ctx context.Context, i int) error {
	m := t.members[i]
	t.failed = t.members[i : i+1]

	t.lastHandlerErr = m.ctx.Err()
	if t.lastHandlerErr != nil { // canceled before its handler started
		return t.lastHandlerErr
	}
	t.lastHandlerErr = failure.ErrDidNotReturn // remains if the handler panics

	// The handler gets the context of its own message, which the timer cancels if the run is slow. WithRequest adds the
	// transaction's slot to it. If the handler causes another delivery and waits for it, the pool thereby recognizes
	// that delivery as nested, and does not make it wait for the slot that this transaction occupies.
	run := new(sharedRun)
	withSlot := connpool.WithRequest(inboxkey.WithTenant(m.ctx, m.key), t.poolSlot, &run.slotNode)
	runCtx, cancel := context.WithCancelCause(withSlot)
	run.cancel = cancel
	m.cancel = cancel
	t.startSlowRunTimer(run)
	defer t.slowRunTimer.Stop()

	// The loan adds the shared transaction to that context until the run ends.
	runCtx, m.loan = uowapi.Lend(runCtx, ctx)
	t.started = append(t.started, m)

	// Handling tells the library calls that the handler makes, such as Erase, which messages share the transaction.
	handling := &run.handling
	handling.Context = runCtx
	handling.Mode = delivery.InShared
	handling.Keys = t.keys
	m.msg.SetContext(handling)

	defer func() {
		_ = m.loan.End() // in case the handler panicked
		m.msg.SetContext(m.ctx)

		err := t.lastHandlerErr
		handlerFailed := err != nil && !failure.IsPaused(err) && !errors.Is(err, errNeedsSeparateTx)
		if handlerFailed {
			t.inbox.Metrics.Failed.Add(m.ctx, 1, m.key.Consumer)
		}
	}()

	start := time.Now()

	// Record whether the handler does anything besides calling throttle.Intake. If it does, its inbox row must stay
	// when the throttled message dies, because another run would repeat those effects.
	effects := delivery.FromContext(m.ctx).Effects()
	effects.Begin()
	effects.WatchWrites(t.inbox.NewWriteWatch(runCtx, m.key.Consumer))
	produced, err := t.callHandler(runCtx, m.msg)
	returnedMessages := len(produced) > 0
	effects.End(returnedMessages)

	// t.tx learns how long the handler takes, so that a later separate transaction does not start the handler
	// with too little time left.
	t.tx.RecordOtherRun(m.ctx, m.msg, m.queuedAt, start)
	took := time.Since(start)
	isFirstRun := len(t.started) == 1
	if isFirstRun || took < t.fastestRun {
		t.fastestRun = took
	}

	if !t.slowRunTimer.Stop() {
		cancel(errSharedRunTooSlow) // the timer has fired, but may not have canceled yet
	}

	ignored := failure.IsIgnored(err)
	if ignored {
		t.ignored = append(t.ignored, m)
		err = nil
	}

	// The run and the loan end whatever the handler's result, and the first error is kept.
	t.lastHandlerErr = errorOfRun(runCtx, m.msg, err)
	needsSeparate := handling.End()
	if t.lastHandlerErr == nil && !ignored {
		t.lastHandlerErr = t.completeMember(runCtx, m, needsSeparate)
	}
	loanErr := m.loan.End()
	if t.lastHandlerErr == nil {
		t.lastHandlerErr = loanErr
	}

	t.phaseStart = t.inbox.Metrics.Handler.Since(m.ctx, t.phaseStart, m.key.Consumer)

	if t.lastHandlerErr != nil {
		if cause := context.Cause(runCtx); errors.Is(cause, errSharedRunTooSlow) {
			t.lastHandlerErr = errors.Join(cause, t.lastHandlerErr)
		}
		return t.lastHandlerErr
	}

	m.produced = produced
	t.failed = nil
	return nil
}

// errorOfRun returns the error of a run whose handler has returned handlerErr. A nack or the cancellation
// of ctx also fails the run.
func errorOfRun(ctx context.Context, msg *message.Message, handlerErr error) error {
	if err := failure.OrNack(msg, handlerErr); err != nil {
		return err
	}
	return ctx.Err()
}

// completeMember runs the steps between the success of a message's handler and the commit: the writes that other stages
// need to commit together with the inbox row, and the store's Complete. If needsSeparate is set, it fails the run
// instead; see errNeedsSeparateTx.
func (t *sharedTx) completeMember(ctx context.Context, m *member, needsSeparate bool) error {
	if needsSeparate {
		return errNeedsSeparateTx
	}
	if err := single.WriteBeforeCommit(ctx); err != nil {
		return err
	}
	return t.store.Complete(ctx, m.key)
}

// reportCommitted records the result of each message after the commit, and lets its delivery return. It returns the
// messages that still need a separate transaction.
func (t *sharedTx) reportCommitted() (remaining []*member) {
	metrics := t.inbox.Metrics
	metrics.Commit.Since(t.members[0].ctx, t.phaseStart, t.members[0].key.Consumer)

	for i, m := range t.members {
		history, ignored := t.histories[m]

		switch {
		case t.isUnfinished(i):
			m.asDelivered.Restore(m.msg)
			remaining = append(remaining, m)
			continue
		case t.outcomes[i] == inbox.Duplicate:
			m.result = inboxkey.ReportDuplicate(m.msg, metrics, m.key, m.firsts, t.cfg.Inbox.Logger)
		case ignored:
			attempts.RecordIgnored(m.msg, history)
			m.result = failure.ErrNotDispatched
		default:
			metrics.Handled.Add(m.ctx, 1, m.key.Consumer)
		}

		m.sendFinished()
	}

	return remaining
}

// isUnfinished reports whether member i needs a separate transaction although the shared one has committed.
func (t *sharedTx) isUnfinished(i int) bool {
	m := t.members[i]

	// Either a concurrent delivery is handling the message, or its row was never inserted, because an earlier handler
	// has committed; see insertRows.
	if t.outcomes[i] == inbox.InFlight {
		return true
	}
	if t.outcomes[i] == inbox.Duplicate {
		return t.repeatsIgnored(m)
	}

	committedAndFailed := slices.Contains(t.failed, m)
	mustBecomeDead := t.histories[m].MustRun
	return committedAndFailed || mustBecomeDead
}

// logRolledBack logs why a shared transaction was rolled back.
func (t *sharedTx) logRolledBack(line logline.Info, err error) {
	fields := watermill.LogFields{
		"consumer": t.members[0].key.Consumer,
		"messages": len(t.members),
		"cause":    inbox.Clean(err.Error(), pipeline.ShortErrorLength),
	}

	var ids []string
	for _, m := range t.failed {
		ids = append(ids, m.key.MessageID)
	}

	if len(ids) > 0 {
		fields["message_uuid"] = strings.Join(ids, ", ")
	}

	single.WithDeadlockRemedy(line, err).LogRepeating(t.cfg.Inbox.Logger, err, fields)
}
