package pipeline

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
)

// Pause keeps the handlers of paused consumers from starting. It has four stages, outermost first:
//
//   - wait stores or holds a paused message, outside any transaction.
//   - admit and report enclose the application's middlewares. If a pause stops a delivery inside
//     them, admit returns [delivery.ErrPaused], whatever the middlewares have done with that error.
//   - guard runs directly before the handler. It stops a delivery that was admitted too long ago.
type Pause struct {
	Cache    *pauses.Cache
	Consumer func(*message.Message) string
	// Plan decides what happens to a paused message from a broker.
	Plan func(*message.Message) PausePlan
	// Ending is closed when the subscription is about to end. It may be nil.
	Ending <-chan struct{}
	Logger watermill.LoggerAdapter

	warned sync.Map // by consumer
}

// PausePlan describes how a message from a broker waits for the end of a pause.
type PausePlan struct {
	// Store is set if the message should be stored in the inbox and acked. Otherwise, or if storing
	// fails, the message is held.
	Store bool
	// StoreBeforeNack is set if a nack would discard the message. A held message is then stored instead
	// of being nacked, even if that breaks the order.
	StoreBeforeNack bool
	// Hold is how long the message can stay unacked before it is nacked. Zero means no limit.
	Hold time.Duration
	// Safe is set if holding and nacking the message cannot make the broker drop it.
	Safe bool
	// Requeue, if set, nacks the message in a way that cannot dead-letter it. It is for pipelines
	// without [Stages.Requeue].
	Requeue func()
}

func (p *Pause) wait(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		ctx, consumer, arrived := msg.Context(), p.Consumer(msg), time.Now()
		for paused := p.Cache.Paused(ctx, consumer); ; paused = true {
			if paused {
				if stored, err := p.sitOut(msg, consumer, arrived, next); stored || err != nil {
					return nil, err
				}
			}
			produced, err := next(msg)
			if err == nil || !errors.Is(err, delivery.ErrPaused) {
				return produced, err
			}
			msg.SetContext(ctx)
		}
	}
}

// sitOut stores a paused message, or holds it until the pause ends. It returns an error if the
// message must be nacked.
func (p *Pause) sitOut(msg *message.Message, consumer string, arrived time.Time, next message.HandlerFunc) (stored bool, err error) {
	ctx, d := msg.Context(), delivery.In(msg.Context())
	d.Report(delivery.Unknown, nil)
	plan := p.plan(msg)
	store := func(allowed bool) bool {
		if !allowed || ctx.Err() != nil {
			return false
		}
		d.Pause.Store.Store(true)
		defer d.Pause.Store.Store(false)
		_, err := next(msg)
		return err == nil
	}
	if store(plan.Store || d.Rescue) {
		return true, nil
	}
	if p.hold(ctx, consumer, arrived, plan) {
		d.Shortened.Store(true)
		return false, nil
	}
	// The database may have recovered, or the subscriber may have turned out to be concurrent.
	if store(p.plan(msg).Store || d.Rescue) {
		return true, nil
	}
	if store(plan.StoreBeforeNack) {
		logPausedStored.Log(p.Logger, watermill.LogFields{"consumer": consumer, "message_uuid": inbox.Clean(msg.UUID, inbox.MaxID)})
		return true, nil
	}
	d.Pause.Nacked.Store(true)
	if plan.Requeue != nil {
		plan.Requeue()
	}
	return false, errStillPaused
}

func (p *Pause) plan(msg *message.Message) PausePlan {
	if delivery.In(msg.Context()).Stored == nil {
		return p.Plan(msg)
	}
	// The inbox subscriber releases a nacked message. The short hold prevents a busy loop while its
	// cache disagrees with this one.
	return PausePlan{Hold: pauses.MaxAge, Safe: true}
}

// errStillPaused nacks a held message. It wraps context.Canceled, so Watermill does not log it.
var errStillPaused = fmt.Errorf("%w: %w", delivery.ErrPaused, context.Canceled)

// hold waits for the end of the pause, and reports whether it came within the plan's limit.
func (p *Pause) hold(ctx context.Context, consumer string, arrived time.Time, plan PausePlan) bool {
	if testhook.In[testhook.Step](ctx) != nil {
		return false // package routertest keeps the nacked message until the pause ends
	}
	if !plan.Safe {
		if _, warned := p.warned.LoadOrStore(consumer, true); !warned {
			logPausedUnacked.Log(p.Logger, watermill.LogFields{"consumer": consumer, "topic": message.SubscribeTopicFromCtx(ctx)})
		}
	}
	if plan.Hold > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, arrived.Add(min(plan.Hold, transport.PauseHold)))
		defer cancel()
	}
	return p.Cache.Wait(ctx, consumer, p.Ending)
}

func (p *Pause) admit(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		d := delivery.In(msg.Context())
		if d.Probe != nil {
			return next(msg)
		}
		if p.Cache.Paused(msg.Context(), p.Consumer(msg)) {
			return nil, delivery.ErrPaused // the pause began during a backoff
		}
		d.Pause.Watched.Store(true)
		produced, err := next(msg)
		if d.TakeStopped() { // a paused message is not retried or dead-lettered
			return nil, delivery.ErrPaused
		}
		return produced, err
	}
}

func (*Pause) report(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		d := delivery.Watched(msg.Context())
		if d == nil {
			return next(msg)
		}
		produced, err := next(msg)
		d.ReportRun(msg, errors.Is(err, delivery.ErrPaused))
		return produced, err
	}
}

func (p *Pause) guard(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		if err := p.Check(msg.Context(), msg); err != nil {
			return nil, err
		}
		return next(msg)
	}
}

// Check returns an error unless the handler of msg may start. ctx carries the handler's transaction,
// if it has one. p may be nil.
func (p *Pause) Check(ctx context.Context, msg *message.Message) error {
	if p == nil {
		return nil
	}
	switch allowed, err := p.Cache.MayStart(ctx, p.Consumer(msg)); {
	case err != nil:
		return fmt.Errorf("%w: %w", inbox.ErrStore, err)
	case !allowed:
		return delivery.ErrPaused
	}
	return nil
}

// stage returns m, or nil if p is nil.
func (p *Pause) stage(m message.HandlerMiddleware) message.HandlerMiddleware {
	if p == nil {
		return nil
	}
	return m
}
