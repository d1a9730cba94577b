package middleware

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/logline"
)

// DeadHook is a function that runs in the transaction that marks an inbox message as dead. Use it
// to compensate for the message, for example by publishing a refund through the outbox.
//
// ctx carries that transaction, also for leased and joined handlers. It has the values of the
// delivery's context, but not those that the application's middlewares add. It expires 30 seconds
// after the transaction is requested. dead has copies of the payload and metadata that are stored.
//
// The hook's writes commit at most once per consumer and message ID, and per idempotency key, even
// if the message is redelivered or replayed and dies again. The record of the hook is kept for the
// retention of processed messages, and for as long as the message is dead or retrying. The function
// itself can be called more than once, so its effects must be in the transaction. A replayed or
// redelivered message can still succeed after its hook has committed.
//
// If the hook fails, panics or times out, the transaction is rolled back and the message is not
// dead. The message is delivered again with backoff, until its handler or the hook succeeds.
//
// That backoff follows the schedule, but eventually reaches a limit of about 5 minutes. Meanwhile,
// the message is listed as retrying with the hook's error. Without a retry queue, it stays unacked
// and is nacked at the hold limit. A retry skips the handler if the message has no valid ID, or has
// exhausted its attempts under CountBeforeStart.
//
// The hook does not run if an operator gives up on the message, if its stored row cannot be
// decoded, or if it goes from its broker to a dead-letter topic or exchange. It requires a store of
// package inboxstore. A wrapper must pass the context of Bury on to that store, and the router warns
// at startup if it cannot unwrap the store. Giving up lets an operator bypass a failing hook.
//
// A duplicate of a processed message does not become dead, so it runs no hook. The same applies to a
// delivery that has lost its lease. If a middleware changes IDs or splits messages, a duplicate may
// be indistinguishable from a partly processed message. It then becomes dead without the hook, also in
// its replays.
//
// A message that a middleware rejects becomes dead without the hook if the idempotency key that it had
// before the middlewares is processed, or has run the hook. A message whose ID starts with "reused-"
// may be a duplicate, so it never runs the hook.
//
// Do not commit or roll back the transaction. A rollback is a failure of the hook. After a commit,
// the message is dead and the hook is not retried, even if it returns an error.
//
// If a subscriber decorator or a middleware outside the chain acks a stored message, the inbox
// subscriber runs the hook. The hook then has 10 seconds and can take a spare connection. A failure
// is retried and logged like a nack.
//
// The hook's record is a processed message of the consumer "(dead hook)/NAME", so do not use that
// prefix. The console lists these records, but Find reports one only if you name its consumer.
type DeadHook func(ctx context.Context, dead inbox.Dead) error

// markInvalidDead stores a message as dead because it cannot be decoded, or its ID or idempotency
// key is invalid. Retrying such a message cannot succeed.
func (e *executor) markInvalidDead(r identity.Record, cause error) (err error) {
	unreadable := delivery.UnreadableIn(e.ctx)
	undecoded := r.Delivery.Stored == nil && unreadable != nil
	if undecoded {
		// An undecodable message has no known ID. Replace the key, from which an ID is generated below.
		r.Key, r.Details.UUID = inbox.Key{Consumer: r.Key.Consumer, MessageID: unreadable.Position}, ""
	}
	if undecoded || !identity.ValidID(r.Key.MessageID) {
		if !unusable(cause) {
			cause = errors.Join(cause, r.Key.Validate())
		}
		if r.Key.MessageID == "" && identity.HasDerivedUUID(e.entered.Message(e.ctx)) {
			r.Key.MessageID = e.entered.UUID // a redelivery gets the same generated ID
		}
		random := r.Key.MessageID == ""
		r = r.WithGeneratedID()
		r.Details.Invalid = inbox.Clean(cause.Error(), shortErrorLength)
		if random {
			// If the dead hook fails and the message stays in the broker, the next attempt gets
			// another ID. Do not leave a failure count under this ID.
			defer func() {
				if err != nil && e.cfg.OnDead != nil {
					e.adjust("forget", func(ctx context.Context, consumer, _ string) error {
						return e.store.Forget(ctx, consumer, r.Key.MessageID)
					})
				}
			}()
		}
	}
	return e.bury(r, 1, false, cause, logDeadInvalid)
}

// markDead calls bury for a message whose failed delivery is already counted.
func (e *executor) markDead(r identity.Record, attempts int, cause error, line logline.Error) error {
	return e.bury(r, attempts, true, cause, line)
}

// bury stores the message as dead and runs the dead hook. If that write fails, the delivery is
// nacked, and the redelivery waits for a backoff before it runs the handler. If the hook fails, see
// [executor.retryDeadHook].
func (e *executor) bury(failed identity.Record, attempts int, counted bool, cause error, line logline.Error) error {
	r := failed.ForDeadHook()
	e.number.start(attempts) // the hook cannot read the count, which Bury deletes
	hook := e.deadHook()
	r.Details.Hook, r.Details.NoHook, r.Details.LimitHook = hook, hook == nil, e.limitDeadHook
	ctx, cancel := e.storeContext(r)
	defer cancel()
	if hook != nil && !e.spentHook && e.arePartsProcessed(ctx, failed) {
		return e.buryMaybeProcessed(failed, attempts, counted, cause, line)
	}
	err := e.store.Bury(ctx, r.Dead(cause, attempts))
	var hookErr delivery.DeadHookError
	if errors.As(err, &hookErr) && hookErr.Committed {
		logDeadHookCommittedAndFailed.Log(e.cfg.Logger, err, fields(r.Key).Add(watermill.LogFields{"topic": r.Topic}))
		err = nil
	}
	switch {
	case errors.Is(err, delivery.ErrIDTaken):
		return e.bury(failed.Apart(err), attempts, false, cause, line)
	case errors.As(err, &hookErr):
		return e.retryDeadHook(failed, attempts, counted, cause, hookErr)
	case errors.Is(err, delivery.ErrDuplicate) && failed.MayBeSplit():
		return e.buryMaybeProcessed(failed, attempts, counted, cause, line)
	case errors.Is(err, delivery.ErrDuplicate) && !r.Ambiguous():
		skip(e.msg, e.metrics, r.Key, nil, e.cfg.Logger)
		e.adjust("forget", e.store.Forget)
		return nil
	case err == nil:
		e.rowID = r.Key.MessageID
		e.forgetOuterID(r)
		r.Delivery.Report(delivery.Failed, cause)
		e.reportDead(r, attempts, cause, line)
		return nil
	case !errors.Is(err, inbox.ErrInFlight):
		e.logUnstored(err, r)
		e.backoffs.begin(e.record.Key, e.policy.unstoredBackoff(attempts), true)
	}
	return errors.Join(cause, err)
}

// buryMaybeProcessed calls bury for a message whose known parts are processed. The message is kept, because
// it may have further parts. Its hook does not run, because it may have none.
func (e *executor) buryMaybeProcessed(failed identity.Record, attempts int, counted bool, cause error, line logline.Error) error {
	defer func(spent bool) { e.spentHook = spent }(e.spentHook)
	e.spentHook = e.cfg.OnDead != nil
	return e.bury(failed.AsSplit(), attempts, counted, mayBeProcessed(cause), line)
}

func (e *executor) reportDead(r identity.Record, attempts int, cause error, line logline.Error) {
	e.metrics.Dead.Add(context.WithoutCancel(e.ctx), 1, r.Key.Consumer)
	if e.cfg.OnDead != nil {
		line.Remedy += " OnDead is set, so check its compensation before a replay."
	}
	line.Log(e.cfg.Logger, cause, fields(r.Key).Add(watermill.LogFields{"topic": r.Topic, "attempts": attempts}))
}

// deadHook returns the hook that Bury runs, or nil.
func (e *executor) deadHook() delivery.DeadHook {
	switch {
	case e.spentHook:
		return func(context.Context, inbox.Dead) error { return nil }
	case e.skipHook:
		return nil
	}
	return delivery.DeadHook(e.cfg.OnDead)
}

// limitDeadHook implements [delivery.Details.LimitHook]. Like a handler, the hook may query the pool
// directly, so its transaction must leave the spare connections free.
func (e *executor) limitDeadHook(ctx context.Context) context.Context {
	if e.spentHook {
		return ctx
	}
	cfg := UnitOfWorkConfig{Logger: e.cfg.Logger, weakIsolation: &e.weakIsolation}
	if handler, ok := delivery.RouteIn(ctx).Handler.(delivery.HookedHandler); ok {
		cfg.SpareConnections = handler.SpareConnections()
	}
	r := cfg.request(ctx, e.record.Key.Consumer)
	r.Urgent = true // a backlog can outlast countTimeout, and the handler would then run again
	return r
}

// retryDeadHook treats a failure of the dead hook like a failed delivery without an attempt limit.
// counted reports whether the delivery is already counted. It returns nil if the message is in the
// retry queue, so that the delivery can be acked.
func (e *executor) retryDeadHook(r identity.Record, attempts int, counted bool, cause, hookErr error) error {
	logDeadHookFailed.Log(e.cfg.Logger, hookErr, fields(r.Key).Add(watermill.LogFields{"topic": r.Topic}))
	// The cause is not wrapped, because a permanent error or a requested delay must not affect the
	// backoff.
	failure := fmt.Errorf("%w; the message failed with: %s", hookErr, cause.Error())
	r.Details.Grace = 0
	if !counted {
		var err error
		if attempts, err = e.fail(r, failure, false); err != nil {
			e.logUncounted(err, "count", r.Key)
		}
	}
	policy := e.policy
	defer func() { e.policy = policy }()
	e.policy.MaxAttempts, e.policy.Pauses = -1, []time.Duration{policy.unlimitedBackoff(attempts)}
	e.policy.Aside = policy.Aside || r.Delivery.Stored != nil
	n, kept, err := e.count(r, failure, true)
	switch {
	case kept:
		e.delayAck()
		return nil
	case !errors.Is(err, inbox.ErrInFlight):
		e.logUncounted(err, "count", r.Key)
		if err = e.holdForRetry(r, max(n, 1), failure); err == nil || errors.Is(err, errDue) {
			return err
		}
	}
	// The error is transient, so that the message is requeued where a nack would discard it.
	return fmt.Errorf("%w: %w", inbox.ErrInterrupted, errors.Join(hookErr, cause))
}

// markSwallowedDead marks a message from the inbox as dead after a middleware has swallowed its
// handler's error. The inbox subscriber would do that when it receives the ack. Doing it here stores
// the message's confirmed key, and gives the hook the delivery's trace and the usual retries.
func (e *executor) markSwallowedDead(swallowed error, counted bool) error {
	cause := errSwallowed
	if swallowed != nil {
		cause = fmt.Errorf("%w: %s", cause, swallowed.Error())
	}
	if moved, err := e.failRemainder(Permanent(cause)); moved || err != nil {
		return err
	}
	r := e.confirmed()
	n, err := e.fail(r, cause, counted)
	if err != nil {
		e.logUncounted(err, "count", r.Key)
		return errors.Join(cause, err)
	}
	if err = e.markDead(r, n, cause, logDeadSwallowed); errors.Is(err, delivery.ErrDuplicate) {
		return nil
	}
	return err
}

var errSwallowed = errors.New("acknowledged although its handler had failed, for example by a middleware that sent it to a dead-letter topic")

// errDropped is the error of a message that a middleware acks after it has passed the message in a
// probe or a failed run. The middleware may have mistaken that run for a success, so the ack could lose the
// message. It may also be a filter, so the message is dead without a retry or the dead hook.
var errDropped = errors.New("a middleware acked the message without calling the handler, although it passed the message on earlier; " +
	"if the middleware deduplicates, remove it and replay the message; if it is a filter, discard the message")

// markDroppedDead marks a message as dead with errDropped.
func (e *executor) markDroppedDead() error {
	e.skipHook = true
	return e.bury(e.confirmed(), 1, false, errDropped, logDeadSwallowed)
}
