package middleware

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// LeaseStore is what [Leased] needs of an inbox. The stores of package inboxstore fit. All methods
// work in the unit of work of ctx.
type LeaseStore interface {
	InboxStore
	TakeLease(ctx context.Context, key inbox.Key, d time.Duration) (inbox.Outcome, inbox.Lease, error)
	RenewLease(ctx context.Context, key inbox.Key, lease inbox.Lease, d time.Duration) error
	CompleteLease(ctx context.Context, key inbox.Key, lease inbox.Lease) error
	ReleaseLease(ctx context.Context, key inbox.Key, lease inbox.Lease) error
}

// Collector is what [Leased] needs of an outbox. The stores of package outboxstore fit.
type Collector interface {
	Stager
	// Collect returns a context in which published messages are kept, and a function that stages
	// them in the unit of work of its context.
	Collect(ctx context.Context) (collecting context.Context, stage func(ctx context.Context) error)
}

// DefaultLease is how long a message is held without a sign of life of its handler's process.
const DefaultLease = time.Minute

// LeasedConfig configures [Leased].
type LeasedConfig struct {
	// Lease gives the lease of a message; it is renewed after a quarter. At least 100 ms. Default:
	// [DefaultLease] for every message.
	Lease func(*message.Message) time.Duration
	// Inbox is the configuration of the inbox, UnitOfWork that of the short transactions.
	Inbox      InboxConfig
	UnitOfWork UnitOfWorkConfig
	// Outbox takes what the handler returns, and what it publishes by the outbox's publisher.
	// Default: none, both are as without this middleware.
	Outbox Collector
}

// maxHold bounds how long a delivery of a message that is in flight is held before it is nacked.
const maxHold = 5 * time.Second

// Leased runs the handler at least once, outside of any transaction, for work that must not hold
// one: a call of a remote service, or a write to another database. It takes the place of
// [UnitOfWork], [Inbox] and [Outbox].
//
// The message is first held under a lease, in a transaction of its own, which is renewed while the
// handler runs; when it is lost the handler's context ends. Success and all outgoing messages
// are committed together, in a second transaction, if the lease is still the current one; otherwise
// nothing is, and the error is [inbox.ErrLeaseLost]. A failure frees the message, so that its redelivery
// runs at once. A delivery during the lease is held, for its rest or 5 s, and is then [inbox.ErrInFlight];
// after a crash it is taken over once the lease has run out, so the handler must be idempotent itself.
func Leased(work *uow.UnitOfWork, store LeaseStore, cfg LeasedConfig) message.HandlerMiddleware {
	cfg.Inbox.setDefaults()
	cfg.UnitOfWork.setDefaults()
	cfg.UnitOfWork.Joiner = nil
	if cfg.Lease == nil {
		cfg.Lease = func(*message.Message) time.Duration { return DefaultLease }
	}
	l := &leased{
		unitOfWork: &unitOfWork{work: work, cfg: cfg.UnitOfWork},
		store:      store, cfg: cfg, metrics: telemetry.NewInbox(cfg.Inbox.MeterProvider),
	}
	return func(next message.HandlerFunc) message.HandlerFunc {
		return reported(func(msg *message.Message) ([]*message.Message, error) {
			return l.handle(msg, next)
		})
	}
}

type leased struct {
	*unitOfWork // of the transactions before and after the handler
	store       LeaseStore
	cfg         LeasedConfig
	metrics     *telemetry.Inbox
}

func (l *leased) handle(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error) {
	key := keyOf(msg, l.cfg.Inbox)
	if unsent(msg, key) {
		return nil, inbox.ErrPhantom
	}
	if err := key.Validate(); err != nil {
		return nil, unusableKey{err}
	}
	h := &hold{leased: l, key: key, d: l.cfg.Lease(msg)}
	outcome, err := h.take(msg)
	switch {
	case err != nil:
		return nil, err
	case outcome == inbox.Duplicate:
		skip(msg, l.metrics, key, h.firsts, l.cfg.Inbox.Logger)
		return nil, nil
	case outcome == inbox.InFlight:
		l.metrics.InFlight.Add(msg.Context(), 1, key.Consumer)
		timeutil.Sleep(msg.Context(), min(h.lease.Left, maxHold), l.cfg.UnitOfWork.Closing) // else the broker would bring it again and again
		return nil, inbox.ErrInFlight
	}
	return h.run(msg, next)
}

// run calls the handler and then settles the message, whatever the handler's end is.
func (h *hold) run(msg *message.Message, next message.HandlerFunc) (produced []*message.Message, err error) {
	ctx, asDelivered, completed := msg.Context(), delivery.Capture(msg), false
	stage := func(context.Context) error { return nil }
	working, cancel := context.WithCancelCause(uow.Detach(ctx))
	defer cancel(nil)
	stopRenewing := h.renew(working, cancel)
	defer func() {
		stopRenewing()
		msg.SetContext(ctx)
		if err == errUnfinished { //nolint:errorlint // the variable itself: a panic is passing
			h.metrics.Failed.Add(ctx, 1, h.key.Consumer)
		}
		if !completed { // failed, or a panic is passing
			asDelivered.Restore(msg)
			h.release(ctx)
		}
	}()

	collecting, failures := working, &delivery.ErrorReplies{}
	if h.cfg.Outbox != nil {
		collecting, stage = h.cfg.Outbox.Collect(working)
		collecting, failures = delivery.WithErrorReplies(collecting)
	}
	msg.SetContext(collecting)
	began := h.metrics.Now(ctx)
	err = errUnfinished
	produced, err = next(msg)
	err = unlessNacked(msg, err)
	began = h.metrics.Handler.Since(ctx, began, h.key.Consumer)
	stopRenewing()
	topic := message.PublishTopicFromCtx(ctx)
	switch {
	case errors.Is(context.Cause(working), inbox.ErrLeaseLost):
		return nil, h.refused(errors.Join(inbox.ErrLeaseLost, err))
	case err == nil && h.cfg.Outbox != nil && len(produced) > 0 && topic == "":
		err = ErrNoPublishTopic
	case err == nil:
		err = ctx.Err() // it is not completed: the handler may have left off for that
	}
	if err != nil {
		h.metrics.Failed.Add(ctx, 1, h.key.Consumer)
		return nil, err
	}
	msg.SetContext(ctx)
	err = h.complete(msg, func(ctx context.Context) error {
		if failures.Any() { // the command counts as handled, and its sender is told that it has failed: nothing else goes out
			return failures.Stage(ctx, h.cfg.Outbox)
		}
		if err := stage(ctx); err != nil || h.cfg.Outbox == nil || len(produced) == 0 {
			return err
		}
		return h.cfg.Outbox.Stage(ctx, topic, produced...)
	})
	switch {
	case errors.Is(err, inbox.ErrLeaseLost):
		return nil, h.refused(err)
	case err != nil:
		return nil, err
	}
	completed = true
	h.metrics.Commit.Since(ctx, began, h.key.Consumer)
	h.metrics.Handled.Add(ctx, 1, h.key.Consumer)
	if h.cfg.Outbox != nil {
		return nil, nil
	}
	return produced, nil
}

// refused says that the handler's work was for nothing, or was done twice.
func (h *hold) refused(err error) error {
	h.metrics.LeaseLost.Add(context.Background(), 1, h.key.Consumer)
	h.cfg.Inbox.Logger.Info("WARNING: the lease of the message was lost while its handler ran: it is not completed and none of its messages are sent; another delivery handles it. Raise Lease, or look why the process or its database stood still",
		fields(h.key).Add(watermill.LogFields{"lease": h.d.String()}))
	return fmt.Errorf("%w after its handler had begun", err)
}
