package leased

import (
	"context"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/attempts"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/single"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file has the steps after a leased handler has returned nil. No rollback undoes its remote call, so they never run
// the handler again. They retry only the "completion", the transaction that marks the message as processed. If that does
// not commit, they store the success, so that nothing compensates or cancels the message.

// complete commits the completion, which calls insertOutgoing, and retries it as configured. If it gives up, it returns
// the error of the run. hasOutput is false if insertOutgoing has nothing to write.
func (h *leasedRun) complete(msg *message.Message, insertOutgoing func(context.Context) error, hasOutput bool) error {
	ctx := msg.Context()

	// The inbox subscriber renews the lease of an accepted message.
	if h.key.Claim == nil {
		ignoreLoss := func(error) {} // the transaction detects a lost lease
		stopRenewing := h.startRenewing(txmark.Remove(context.WithoutCancel(ctx)), ignoreLoss)
		defer stopRenewing()
	}

	// What a rolled-back transaction has sent would make the next one conflict with itself.
	forgetSent := func() {}
	if sent := delivery.SentByRun(ctx); sent != nil {
		forgetSent = sent.Checkpoint()
	}
	insertAfresh := func(ctx context.Context) error {
		forgetSent()
		return insertOutgoing(ctx)
	}

	commit := func() error { return h.commitWithOutput(msg, insertAfresh) }
	if !hasOutput && h.isOnlyBookkeeping(msg) {
		commit = func() error { return h.tx.Repeat(msg, h.completeAccepted) }
	}

	delays := h.cfg.Retry.NewBackoff()
	for failures := 0; ; {
		err := tryCompletion(msg, commit)
		if err == nil || h.isRehearsed || isHeldByTarget(err) {
			return err
		}

		// The process can crash during the retries.
		h.storeSuccess(ctx)

		if errors.Is(err, inbox.ErrLeaseLost) && inbox.Transient(err) { // a function of OnComplete can return it too
			return h.reportLostLease(err)
		}

		// An interrupted try, as in an outage that has outlasted the delivery's time limit, says nothing about the message.
		if !isInterrupted(err) {
			failures++
		}
		if failures >= h.cfg.Retry.Tries || !h.mayRetryCompletion(msg, err) {
			return h.abandonSuccess(msg, err)
		}

		logCompletionFailed.Log(h.cfg.Inbox.Logger, inboxkey.LogFields(h.key).Add(watermill.LogFields{"error": inbox.Clean(err.Error(), pipeline.ShortErrorLength)}))

		// Package routertest skips the backoff.
		if testhook.In[testhook.Step](ctx) == nil && !timeutil.Sleep(h.untilShutdown, delays.NextBackOff()) {
			return h.abandonSuccess(msg, err)
		}
	}
}

// isHeldByTarget reports whether a throttle.Intake could not store its message, because the throttled consumer is
// handling an earlier copy. That consumer may wait for the end of this delivery, and a stored success would suppress its
// dead hook.
func isHeldByTarget(err error) bool {
	if errors.Is(err, delivery.ErrLastAttemptUnfinished) {
		return errors.Is(err, pipeline.ErrNacked)
	}
	return errors.Is(err, inbox.ErrInFlight) && delivery.DoubtIntake.IsAttachedTo(err)
}

// isInterrupted reports whether the library has ended a transaction's wait, for example for an unavailable database.
func isInterrupted(err error) bool {
	return inbox.Transient(err) && errors.Is(err, inbox.ErrInterrupted)
}

// mayRetryCompletion reports whether another try can follow one that has failed with err.
func (h *leasedRun) mayRetryCompletion(msg *message.Message, err error) bool {
	if h.isShutDown(err) {
		return false
	}
	if isInterrupted(err) {
		return true
	}

	// The completion itself has used up the delivery's time.
	if d := delivery.OfMessage(msg); d.ExceededHandleTimeout() || d.MissedAckDeadline() {
		return false
	}

	return !failure.IsPermanent(err)
}

// isShutDown reports whether a shutdown has ended the run, which has failed with err.
func (h *leasedRun) isShutDown(err error) bool {
	if errors.Is(h.untilShutdown.Err(), context.Canceled) {
		return true
	}

	// A graceful shutdown lets the run continue, but ends its wait for an unavailable database.
	select {
	case <-h.cfg.UnitOfWork.Closing:
		return isInterrupted(err)
	default:
		return false
	}
}

// abandonSuccess ends a run whose success cannot commit because of cause, and returns the run's error. After a shutdown,
// the message is delivered again. Otherwise the delivery is halted, so that the message becomes dead.
func (h *leasedRun) abandonSuccess(msg *message.Message, cause error) error {
	ctx := msg.Context()
	h.storeSuccess(ctx)
	h.metrics.Failed.Add(ctx, 1, h.key.Consumer)

	if h.isShutDown(cause) {
		return fmt.Errorf("%w after the handler had succeeded: %s", inbox.ErrInterrupted, cause.Error())
	}

	// CountAsAttempt keeps a transient cause from leading to a redelivery.
	err := failure.Permanent(fmt.Errorf("the handler's success could not be recorded: %w", pipeline.CountAsAttempt(cause)))
	halt := delivery.Halt{Reason: delivery.Succeeded, Err: err}

	// Without the lease, a duplicate could run before the message is dead.
	h.leaseIsHandedOver = h.key.Claim == nil && attempts.Supervises(msg)
	if h.leaseIsHandedOver {
		halt.Lease = h.lease
		halt.ReleaseLease = func() { h.release(ctx) }
	}

	delivery.OfMessage(msg).Halt(halt)
	return err
}

// storeSuccess stores the handler's success, unless it has already. It waits for an unavailable database until a
// shutdown. ctx is the context with which the run began.
func (h *leasedRun) storeSuccess(ctx context.Context) {
	if h.successIsStored {
		return
	}

	store := func() error {
		// ForLease lets the write use a connection outside a full pool.
		detached := connpool.ForLease(context.WithoutCancel(ctx), h.leaseDuration)
		ctx, cancel := context.WithTimeout(detached, failure.WriteTimeout)
		defer cancel()

		err := h.leases.StoreSuccess(ctx, h.key)
		if err != nil {
			logSuccessNotStored.LogRepeating(h.cfg.Inbox.Logger, err, inboxkey.LogFields(h.key))
		}
		return err
	}

	alreadyLogged := func(error) {}
	h.successIsStored = failure.RetryLookup(h.untilShutdown, h.cfg.UnitOfWork.Closing, alreadyLogged, store) == nil
}

// tryCompletion calls commit while msg has the context of one try.
func tryCompletion(msg *message.Message, commit func() error) error {
	defer msg.SetContext(msg.Context())

	ctx, cancel := completionContext(msg)
	defer cancel()
	msg.SetContext(ctx)

	return commit()
}

// isOnlyBookkeeping reports whether a completion without output needs nothing but a write of the store, which can then
// share its transaction with other messages.
func (h *leasedRun) isOnlyBookkeeping(msg *message.Message) bool {
	d := delivery.FromContext(msg.Context())
	runsOtherCode := h.storeIsWrapped || d.Rehearsal() != nil || d.Effects().HasCommitFuncs()
	return !runsOtherCode && h.leases.IsDelivering(h.key)
}

// completeAccepted marks an accepted message as processed, in a transaction of the store. It also returns nil if an
// earlier call has committed, and only its response was lost.
func (h *leasedRun) completeAccepted(ctx context.Context) error {
	outcome, err := h.leases.CompleteAccepted(ctx, h.key)
	if op, ok := errors.AsType[*uow.OpError](err); ok && op.Op == "commit" {
		h.mayHaveCommitted = true
		return err
	}
	if err != nil {
		return fmt.Errorf("%w: %w", inbox.ErrStore, err)
	}

	isOwnCommit := outcome == inbox.Duplicate && h.mayHaveCommitted
	if outcome != inbox.Fresh && !isOwnCommit {
		return inbox.ErrLeaseLost
	}
	return nil
}

// commitWithOutput marks the message as processed and calls insertOutgoing, in one transaction. It repeats that after a
// conflict, and while the database is unavailable. If an earlier transaction has committed but its response was lost,
// commitWithOutput finds the message already processed and returns nil.
func (h *leasedRun) commitWithOutput(msg *message.Message, insertOutgoing func(context.Context) error) error {
	_, err := h.tx.Run(msg, nil, func(msg *message.Message) ([]*message.Message, error) {
		ctx := msg.Context()
		followsTransaction := h.mayHaveCommitted
		h.mayHaveCommitted = true

		err := h.markProcessed(ctx)
		if errors.Is(err, inbox.ErrLeaseLost) && followsTransaction {
			// An earlier transaction may have committed and lost only the response. That commit has ended the lease, so
			// this one finds it lost. TryBegin serves as the lookup: Duplicate means that the message is processed. Any
			// other result returns the error below, which rolls back whatever TryBegin has inserted.
			outcome, firsts, lookErr := inboxkey.TryBegin(ctx, h.store, &h.key)
			if lookErr == nil && outcome == inbox.Duplicate && !firsts.Of(h.key).Conflict {
				return nil, nil
			}
		}
		if err != nil {
			return nil, err
		}

		// single.WriteBeforeCommit makes the writes that other stages need to commit together with the inbox row. ErrStore
		// makes Run repeat this transaction.
		if err := single.WriteBeforeCommit(ctx); err != nil {
			return nil, fmt.Errorf("%w: %w", inbox.ErrStore, err)
		}

		// A panic, as in a wrapper of the outbox, must not reach the stages that would run the handler again.
		insert := func(*message.Message) ([]*message.Message, error) { return nil, insertOutgoing(ctx) }
		if _, err := failure.Recover(insert)(msg); err != nil {
			return nil, err
		}

		err = delivery.RehearseCommit(ctx, h.key)
		h.isRehearsed = err != nil
		return nil, err
	})
	return err
}

// completionContext returns the context of one try of the completion. It ignores the timeouts of the application's
// middlewares, and ends with the delivery. If the delivery has already ended, as at its time limit in an outage, the try
// gets the time of any other write after a run.
func completionContext(msg *message.Message) (context.Context, context.CancelFunc) {
	d := delivery.OfMessage(msg)
	if d == nil {
		return context.WithCancel(msg.Context())
	}

	detached := context.WithoutCancel(msg.Context())
	if d.Err() != nil {
		return context.WithTimeout(detached, failure.WriteTimeout)
	}

	ctx, cancel := context.WithCancel(detached)
	stop := context.AfterFunc(d, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// markProcessed marks the message as processed in the transaction of ctx. It returns [inbox.ErrLeaseLost] if this
// delivery no longer has the lease.
func (h *leasedRun) markProcessed(ctx context.Context) error {
	if h.key.Claim == nil {
		err := h.leases.CompleteLease(ctx, h.key, h.lease)
		if err != nil && !errors.Is(err, inbox.ErrLeaseLost) {
			return fmt.Errorf("%w: %w", inbox.ErrStore, err)
		}
		return err
	}

	// For an accepted message, TryBegin runs the fence, which checks the inbox subscriber's lease token.
	outcome, _, err := inboxkey.TryBegin(ctx, h.store, &h.key)
	if err != nil {
		return fmt.Errorf("%w: %w", inbox.ErrStore, err)
	}
	if outcome != inbox.Fresh {
		return inbox.ErrLeaseLost
	}

	return h.store.Complete(ctx, h.key)
}
