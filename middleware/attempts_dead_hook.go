package middleware

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/identity"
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
// The hook does not run if an operator gives up on the message, if its stored row cannot be
// decoded, or if it goes from its broker to a dead-letter topic or exchange. It requires a store of
// package inboxstore.
type DeadHook func(ctx context.Context, dead inbox.Dead) error

// withDeadHook returns the context in which Bury runs the hook. Like a handler, the hook may query
// the pool directly, so its transaction must leave the spare connections free.
func (t *turn) withDeadHook(ctx context.Context) context.Context {
	if t.spentHook {
		return delivery.WithDeadHook(ctx, func(context.Context, inbox.Dead) error { return nil })
	}
	if t.skipHook {
		return delivery.WithDeadHook(ctx, nil)
	}
	cfg := UnitOfWorkConfig{Logger: t.cfg.Logger, weakIsolation: &t.weakIsolation}
	if handler, ok := delivery.RouteIn(ctx).Handler.(delivery.HookedHandler); ok {
		cfg.SpareConnections = handler.SpareConnections()
	}
	limit := func(ctx context.Context) context.Context {
		r := cfg.request(ctx, t.record.Key.Consumer)
		r.Urgent = true // a backlog can outlast countTimeout, and the handler would then run again
		return r
	}
	return delivery.WithDeadHookLimit(delivery.WithDeadHook(ctx, delivery.DeadHook(t.cfg.OnDead)), limit)
}

// chainHook is the [delivery.HookedHandler] of a chain.
type chainHook struct {
	hook  DeadHook
	spare int
	level sql.IsolationLevel
}

func (c *chainHook) DeadHook() delivery.DeadHook   { return delivery.DeadHook(c.hook) }
func (c *chainHook) SpareConnections() int         { return c.spare }
func (c *chainHook) Isolation() sql.IsolationLevel { return c.level }

// deadHookPause returns the backoff after a failure of the dead hook. It follows the schedule, but
// within limits: a failing hook is retried indefinitely, and the schedule's last delay can be
// milliseconds or hours.
func (p RetryPolicy) deadHookPause(attempts int) time.Duration {
	const first, longest, maxDoublings = 10 * time.Millisecond, 5 * time.Minute, 15
	return min(max(p.unstoredPause(attempts), first<<min(attempts, maxDoublings)), longest)
}

// retryDeadHook treats a failure of the dead hook like a failed delivery without an attempt limit.
// counted reports whether the delivery is already counted. It returns nil if the message is in the
// retry queue, so that the delivery can be acked.
func (t *turn) retryDeadHook(r identity.Record, attempts int, counted bool, cause, hookErr error) error {
	logDeadHookFailed.Log(t.cfg.Logger, hookErr, fields(r.Key).Add(watermill.LogFields{"topic": r.Topic}))
	// The cause is not wrapped, because a permanent error or a requested delay must not affect the
	// backoff.
	failure := fmt.Errorf("%w; the message failed with: %s", hookErr, cause.Error())
	r.Details.Grace = 0
	if !counted {
		var err error
		if attempts, err = t.fail(r, failure, false); err != nil {
			t.logUncounted(err, "count", r.Key)
		}
	}
	policy := t.policy
	defer func() { t.policy = policy }()
	t.policy.MaxAttempts, t.policy.Pauses = -1, []time.Duration{policy.deadHookPause(attempts)}
	t.policy.Aside = policy.Aside || r.Delivery.Stored != nil
	n, kept, err := t.count(r, failure, true)
	switch {
	case kept:
		t.delayAck()
		return nil
	case !errors.Is(err, inbox.ErrInFlight):
		t.logUncounted(err, "count", r.Key)
		if err = t.backOff(r, max(n, 1), failure); err == nil || errors.Is(err, errDue) {
			return err
		}
	}
	// The error is transient, so that the message is requeued where a nack would discard it.
	return fmt.Errorf("%w: %w", inbox.ErrInterrupted, errors.Join(hookErr, cause))
}

// markSwallowedDead marks a message from the inbox as dead after a middleware has swallowed its
// handler's error. The inbox subscriber would do that when it receives the ack. Doing it here stores
// the message's confirmed key, and gives the hook the delivery's trace and the usual retries.
func (t *turn) markSwallowedDead(swallowed error, counted bool) error {
	cause := errSwallowed
	if swallowed != nil {
		cause = fmt.Errorf("%w: %s", cause, swallowed.Error())
	}
	r := t.confirmed()
	n, err := t.fail(r, cause, counted)
	if err != nil {
		t.logUncounted(err, "count", r.Key)
		return errors.Join(cause, err)
	}
	if err = t.markDead(r, n, cause, logDeadSwallowed); errors.Is(err, delivery.ErrDuplicate) {
		return nil
	}
	return err
}

var errSwallowed = errors.New("acknowledged although its handler had failed, for example by a middleware that sent it to a dead-letter topic")
