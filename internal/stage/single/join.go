package single

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/uowapi"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file runs a handler in a joined transaction: one in which a subscriber, such as watermill-sql's, delivers
// the message, and which that subscriber commits. See [TxConfig.Joiner].

// AckAfterRollback is the stage that acks a delivery after the subscriber's transaction, which the handler had
// joined, was rolled back. middleware.Abandoned explains why that ack loses nothing.
func AckAfterRollback(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		if errors.Is(err, pipeline.ErrRolledBack) {
			return nil, nil
		}
		return produced, err
	}
}

// handleJoined runs the handler in the transport's transaction. It never retries, because a lost connection or a
// serialization failure needs a new transaction, and only the transport can begin that. After a failure, it restores
// msg to the state in which it was delivered.
func (u *Transactions) handleJoined(
	msg *message.Message,
	joined uow.Joined,
	next message.HandlerFunc,
) (produced []*message.Message, err error) {
	ctx := msg.Context()
	asDelivered := delivery.Capture(msg)
	succeeded := false

	// delivered is the context with the subscriber's deadline. A middleware can shorten or hide that deadline in ctx, so
	// the Delivery, which is a context too, takes its place if there is one.
	delivered := ctx

	// afterJoin collects the functions that the inner stages want to run after a success, such as counting the message
	// as handled.
	var afterJoin []func()
	d := delivery.OfMessage(msg)
	if d != nil {
		delivered = d
		d.AfterJoin.Store(&afterJoin)
		defer d.AfterJoin.Store(nil)
	}

	// The subscriber may commit its transaction at the delivery's deadline. The handler's context is therefore
	// canceled before that, and the transaction is rolled back if the handler keeps running.
	workCtx, cancel, rollbackTime := cancelBeforeDeadline(ctx, delivered)
	defer cancel()

	// If workCtx has already expired, the deadline is too close, and Join does not start the handler.
	hadTimeToStart := workCtx.Err() == nil
	stopRollback := u.rollBackAt(rollbackTime, msg, joined)
	defer func() {
		stopRollback() // also needed if the handler panics
		msg.SetContext(ctx)
		if !succeeded {
			asDelivered.Restore(msg)
		}
	}()

	// A timeout during a database outage does not count as an attempt.
	timeout := u.WatchTimeout(workCtx, msg)
	defer func() {
		timeout.Stop()
		err = timeout.excuseIfOutage(err)
	}()

	ran := false
	request := u.PoolRequest(workCtx, u.cfg.Consumer(msg))
	err = u.work.Join(request, joined, func(ctx context.Context) error {
		ran = true
		if err := u.checkJoinedIsolation(ctx); err != nil {
			return err
		}

		// If the handler gets the transaction from the subscriber's package, recordTxLookup records that it has used
		// the database.
		msg.SetContext(ctxvalue.WithLookup(ctx, recordTxLookup))
		var err error
		produced, err = next(msg)
		return failure.OrNack(msg, err)
	})

	// The timer's rollback also undoes a run that has succeeded since, so this check comes first.
	if rolledBack := stopRollback(); rolledBack {
		return nil, fmt.Errorf("%w: the handler kept running after its context was canceled: %w",
			deadlineError(ctx, ran, err), pipeline.ErrRolledBack)
	}

	if err == nil {
		succeeded = true

		// The library cannot observe the subscriber's commit, so the inner stages count the message as handled now.
		for _, fn := range afterJoin {
			fn()
		}

		if d != nil {
			rejoin := u.rejoinFunc(d, joined)
			d.Rejoin.Store(&rejoin)
		}

		return produced, nil
	}

	switch {
	case errors.Is(err, uow.ErrWrongType) && !ran:
		return nil, fmt.Errorf("%w: cannot join the subscriber's transaction: consumer %q and its subscriber %s use different database drivers; open both with database/sql (uow.SQL or uow.SQLX) or both with pgx (pgxuow.Pool): %w",
			inbox.ErrStore, u.cfg.Consumer(msg), message.SubscriberNameFromCtx(ctx), err)

	case u.work.Class(err) == dialect.Retryable:
		// A conflict needs a new transaction, so the subscriber's transaction must end.
		return nil, u.rollBack(msg, joined, ran, err)

	// Every redelivery would fail in this transaction, so it must end too. If the handler has run, it may spoil the
	// next transaction in the same way, so the mark makes the redelivery back off.
	case u.leavesTxUnusable(err):
		err = u.rollBack(msg, joined, ran, err)
		if ran {
			err = failure.UnusableTx(err)
		}
		return nil, err

	case workCtx.Err() != nil && ctx.Err() == nil:
		// Only the early cancellation has occurred; the delivery's own deadline is still ahead. joined.Interrupt is set
		// if the driver's transaction is not safe for concurrent use, which is when delayNack must return early.
		nackEarly := hadTimeToStart && joined.Interrupt != nil
		u.delayNack(delivered, nackEarly)
		return nil, fmt.Errorf("%w: the context is canceled shortly before the delivery's deadline, because the subscriber may commit the joined transaction at that deadline; raise the subscriber's ack deadline: %w",
			deadlineError(ctx, ran, err), err)

	case !ran && ctx.Err() != nil:
		return nil, fmt.Errorf("%w before the transaction was joined: %w", inbox.ErrInterrupted, err)
	}

	return nil, err
}

// rejoinFunc returns the function for [delivery.Delivery.Rejoin]. With it, an outer stage can read the writes of a
// successful run, which no other transaction sees until the subscriber commits.
func (u *Transactions) rejoinFunc(
	d *delivery.Delivery,
	joined uow.Joined,
) func(context.Context, func(context.Context) error) error {
	return func(ctx context.Context, fn func(context.Context) error) error {
		ctx, cancel, _ := cancelBeforeDeadline(ctx, d)
		defer cancel()

		// After the delivery has ended, or close to its deadline, the subscriber may be using its transaction.
		if err := d.Err(); err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}

		return u.work.Join(ctx, joined, fn)
	}
}

// cancelBeforeDeadline returns a context for the handler that derives from ctx, and expires shortly before the deadline
// of delivered, which is the subscriber's context. The subscriber may commit at that deadline, so the handler must stop
// earlier. rollbackTime is when to roll back a handler that has not stopped; see [uowapi.BeforeDeadline].
func cancelBeforeDeadline(
	ctx, delivered context.Context,
) (work context.Context, cancel context.CancelFunc, rollbackTime time.Time) {
	shortened, release, rollbackTime := uowapi.BeforeDeadline(delivered)
	release() // only its deadline is needed

	if deadline, hasDeadline := shortened.Deadline(); hasDeadline {
		work, cancel = context.WithDeadline(ctx, deadline)
	} else {
		work, cancel = context.WithCancel(ctx)
	}
	return work, cancel, rollbackTime
}

// withProvidedTx wraps next for a delivery without a transaction to join. provide is [uow.Joined.Provide]. It stores
// the library's new transaction in the context, where a function such as watermill-sql's TxFromContext finds it.
func withProvidedTx(provide func(context.Context) context.Context, next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		ctx := provide(msg.Context())

		// provide has called uow.Tx, but the handler has not used the transaction yet.
		txmark.SetTxUsed(ctx, false)

		msg.SetContext(ctxvalue.WithLookup(ctx, recordTxLookup))
		return next(msg)
	}
}

// deadlineError returns the error for a delivery that was canceled shortly before its deadline. ran is true if the
// inner stages were called, and err is their result.
//
// With package router, a handler that ran out of time gets [delivery.ErrAckDeadline], which counts as an attempt. The
// other cases get [inbox.ErrInterrupted], which does not count. Examples are a timeout while waiting for the inbox, and
// a deadline of which a pause or an earlier nack had already used a part (DeadlineShortened).
func deadlineError(ctx context.Context, ran bool, err error) error {
	d := delivery.FromContext(ctx)
	handlerRanOut := ran && !inbox.Transient(err)
	fromRouter := d != nil && d.Subscription != nil
	if handlerRanOut && fromRouter && !d.DeadlineShortened.Load() {
		return delivery.ErrAckDeadline
	}
	return inbox.ErrInterrupted
}

// minDeadlineMargin is the minimum margin that [uowapi.BeforeDeadline] reserves before a delivery's deadline.
// A handler is not started within that margin.
const minDeadlineMargin = time.Second

// delayNack delays a nack until the delivery's deadline, or until shutdown. If the nack came sooner, the subscriber
// would redeliver the message with too little time left to handle it.
//
// If nackEarly is set, delayNack returns one second before the deadline. This is for a joined transaction that is not
// safe for concurrent use: the nack must arrive before the subscriber uses that transaction at the deadline. The
// resulting redelivery is too late to start the handler, so it does not touch the transaction.
func (u *Transactions) delayNack(ctx context.Context, nackEarly bool) {
	if deadline, hasDeadline := ctx.Deadline(); hasDeadline && nackEarly {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-minDeadlineMargin))
		defer cancel()
	}

	select {
	case <-ctx.Done():
	case <-u.cfg.Closing:
	}
}

// leavesTxUnusable reports whether err leaves the subscriber's transaction unusable, so that redelivering the message
// in the same transaction cannot succeed.
func (u *Transactions) leavesTxUnusable(err error) bool {
	var op *uow.OpError
	if !errors.As(err, &op) || op.Work != u.work || op.Op != "join" {
		return false
	}

	// The handler can call Join too. If that call has failed, the mark of an application error is outside op. If the
	// library's call has failed, there is no mark, or it is on the handler's error inside op.
	return !pipeline.IsApplicationError(err) || pipeline.IsApplicationError(op.Err)
}

// rollBack rolls back the whole joined transaction, including the subscriber's own writes in it. If the subscriber
// fetched more messages in that transaction, each of them then fails before its handler runs (ran is false). Those
// failures are logged at debug level, so that one rollback produces one warning. The returned error wraps
// pipeline.ErrRolledBack, unless the subscriber offers no rollback.
func (u *Transactions) rollBack(msg *message.Message, joined uow.Joined, ran bool, cause error) error {
	if joined.Abandon == nil {
		return fmt.Errorf("%w: the joined transaction is unusable; the subscriber must begin a new transaction: %w", inbox.ErrInterrupted, cause)
	}

	_ = joined.Abandon() // fails only if the transaction has already ended
	fields := u.logFields(msg).Add(watermill.LogFields{"err": inbox.Clean(cause.Error(), pipeline.ShortErrorLength)})
	if ran {
		WithDeadlockRemedy(logJoinedRolledBack, cause).LogRepeating(u.cfg.Logger, cause, fields)
	} else {
		logJoinedNotHandled.Log(u.cfg.Logger, fields)
	}

	return fmt.Errorf("%w: %w: %w", inbox.ErrInterrupted, pipeline.ErrRolledBack, cause)
}

// rollBackAt schedules a rollback of the joined transaction for the given time, shortly before the
// delivery's deadline, in case the handler ignores the cancellation of its context. Otherwise the
// subscriber would commit the handler's partial writes at the deadline. stop cancels the timer and
// reports whether the rollback has happened.
func (u *Transactions) rollBackAt(
	rollbackTime time.Time,
	msg *message.Message,
	joined uow.Joined,
) (stop func() (rolledBack bool)) {
	// Schedule no rollback if the subscriber does not support one, if the delivery has no deadline,
	// or if the deadline is so close that the handler will not be started.
	if joined.Abandon == nil || time.Until(rollbackTime) <= 0 {
		return func() bool { return false }
	}

	interrupt := joined.Interrupt
	if interrupt == nil {
		interrupt = joined.Abandon
	}

	fields := u.logFields(msg)
	var done sync.WaitGroup
	done.Add(1)

	timer := time.AfterFunc(time.Until(rollbackTime), func() {
		defer done.Done()
		logHandlerIgnoresContext.Log(u.cfg.Logger, context.DeadlineExceeded, fields)
		_ = interrupt() // stop reports a rollback whatever the result, so the run fails
	})

	return sync.OnceValue(func() bool {
		if timer.Stop() {
			return false
		}
		done.Wait()
		return true
	})
}

// checkJoinedIsolation returns an error if the joined transaction's level is weaker than the configured level, unless
// the application has accepted that. It checks only levels above Read Committed. A subscriber always uses
// the same level, so the check is skipped once it has passed.
func (u *Transactions) checkJoinedIsolation(ctx context.Context) error {
	level := u.cfg.Isolation
	if level == sql.LevelDefault {
		level = u.work.Isolation()
	}
	if level <= sql.LevelReadCommitted || u.isolationChecked.Load() {
		return nil
	}

	// An empty nested transaction that asks for the level makes package uow compare and report it.
	err := u.work.Do(ctx, func(context.Context) error { return nil }, uow.At(level))
	u.isolationChecked.Store(err == nil)
	return err
}
