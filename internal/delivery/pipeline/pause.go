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
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
)

// Pause keeps the handlers of paused consumers from starting. It acts at these points, outermost first:
//
//   - [Pause.runUnlessPaused] stores or holds a paused message, outside any transaction.
//   - [Stages.outsideMiddlewares] and [Stages.insideMiddlewares] return [delivery.ErrPaused] for a run that a pause has
//     stopped, whatever the application's middlewares have done with that error.
//   - [Pause.Check] runs directly before the handler. It stops a delivery whose consumer was paused while the delivery
//     waited in the stages between.
//
// To "hold" a message is to leave it unacked while its delivery waits.
type Pause struct {
	Cache    *pauses.Cache
	Store    PauseStore // receives the pauses that handlers request
	Consumer func(*message.Message) string
	// Plan decides what happens to a paused message from a broker.
	Plan func(*message.Message) PausePlan
	// Ending is closed when the subscription is about to end. It may be nil.
	Ending <-chan struct{}
	Logger watermill.LoggerAdapter

	warnedConsumers sync.Map // the names of the consumers that have logged logPausedUnacked
}

// PausePlan describes how a message from a broker waits for the end of a pause.
type PausePlan struct {
	// Store is set if the message should be stored in the inbox and acked. Otherwise, or if storing
	// fails, the message is held.
	Store bool
	// StoreBeforeNack is set if a nack would discard the message. A held message is then stored instead
	// of being nacked, even if that breaks the order.
	StoreBeforeNack bool
	// HoldLimit is how long the message can stay unacked before it is nacked. Zero means no limit. Any other value is capped
	// at [broker.PauseHoldLimit], which stays below RabbitMQ's timeout for an ack.
	HoldLimit time.Duration
	// BrokerRetainsMessage is set if holding and nacking the message cannot make the broker drop it.
	BrokerRetainsMessage bool
	// Requeue, if set, nacks the message in a way that cannot dead-letter it. It is for pipelines
	// without [Stages.Requeue].
	Requeue func()
}

// runUnlessPaused calls next unless the consumer is paused. A paused message is stored and acked, held until next can
// run, or nacked; see [Pause.storeOrHold]. store moves a message to the inbox, and reports whether the delivery can be
// acked.
func (p *Pause) runUnlessPaused(
	msg *message.Message,
	store func(*message.Message) bool,
	next message.HandlerFunc,
) ([]*message.Message, error) {
	ctx := msg.Context()
	consumer := p.Consumer(msg)
	arrived := time.Now()
	paused := p.Cache.Paused(ctx, consumer)

	for {
		if paused {
			stored, err := p.storeOrHold(msg, consumer, arrived, store)
			if err != nil {
				return nil, err
			}
			if stored {
				return nil, nil
			}
		}

		produced, err := next(msg)
		if !errors.Is(err, delivery.ErrPaused) {
			return produced, err
		}

		// An inner stage has found a pause, so store or hold the message. The inner stages may have replaced its
		// context, and must start from the original one when they run again.
		paused = true
		msg.SetContext(ctx)
	}
}

// storeOrHold stores a paused message, or holds it until the pause ends. It returns an error if the message must be
// nacked. If it returns false and nil, the pause has ended and the message can run. It also begins a new try,
// because a run that the pause has stopped may have left the outcome Failed.
func (p *Pause) storeOrHold(
	msg *message.Message,
	consumer string,
	arrived time.Time,
	store func(*message.Message) bool,
) (stored bool, err error) {
	ctx := msg.Context()
	d := delivery.FromContext(msg.Context())
	d.BeginTry()

	tryStore := func() bool { return ctx.Err() == nil && store(msg) }

	plan := p.planFor(msg)

	// Near the broker's delivery limit, a nack could drop the message, so it is stored whatever the plan says.
	if (plan.Store || d.NearDeliveryLimit) && tryStore() {
		return true, nil
	}

	if resumed := p.awaitResume(ctx, consumer, arrived, plan); resumed {
		// The wait has used part of the ack deadline. If the handler then misses that deadline, the flag keeps the
		// failure from counting as an attempt.
		d.DeadlineShortened.Store(true)
		return false, nil
	}

	// The message cannot be held any longer, so try again to store it. The database may have recovered. The plan can
	// also have changed: if the subscriber has turned out to deliver concurrently, storing breaks no order.
	if (p.planFor(msg).Store || d.NearDeliveryLimit) && tryStore() {
		return true, nil
	}

	// A nack would discard the message. Storing it can break the order, so that is logged.
	if plan.StoreBeforeNack && tryStore() {
		logPausedStored.Log(p.Logger, watermill.LogFields{
			"consumer":     consumer,
			"message_uuid": inbox.Clean(msg.UUID, inbox.MaxID),
		})
		return true, nil
	}

	// The flag tells the inbox subscriber that this nack is not a failure of the message.
	d.NackedForPause.Store(true)
	if plan.Requeue != nil {
		plan.Requeue()
	}

	return false, errStillPaused
}

// planFor returns how msg waits. Only a message from a broker follows [Pause.Plan].
func (p *Pause) planFor(msg *message.Message) PausePlan {
	if delivery.FromContext(msg.Context()).Stored == nil {
		return p.Plan(msg)
	}

	// A message from the inbox is already stored, so a nack only releases its lease. But the subscriber's list of
	// paused consumers can be up to MaxAge old, so the subscriber could claim the message again immediately. Holding
	// the message for that long prevents a busy loop. No broker can drop it, so awaitResume need not warn.
	return PausePlan{HoldLimit: pauses.MaxAge, BrokerRetainsMessage: true}
}

// errStillPaused nacks a held message. It wraps context.Canceled, so Watermill does not log it.
var errStillPaused = fmt.Errorf("%w: %w", delivery.ErrPaused, context.Canceled)

// awaitResume waits for the end of the pause, and reports whether it came within the plan's limit. The limit counts
// from arrived, when the delivery reached the pause stage. If the broker could drop a held message, awaitResume also
// logs a warning, once per consumer.
func (p *Pause) awaitResume(ctx context.Context, consumer string, arrived time.Time, plan PausePlan) bool {
	// Only package routertest sets a Step. Its harness retains the nacked message until the pause ends, so the delivery
	// need not wait.
	if testhook.In[testhook.Step](ctx) != nil {
		return false
	}

	if !plan.BrokerRetainsMessage {
		if _, warned := p.warnedConsumers.LoadOrStore(consumer, true); !warned {
			logPausedUnacked.Log(p.Logger, watermill.LogFields{
				"consumer": consumer,
				"topic":    message.SubscribeTopicFromCtx(ctx),
			})
		}
	}

	if plan.HoldLimit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, arrived.Add(min(plan.HoldLimit, broker.PauseHoldLimit)))
		defer cancel()
	}

	return p.Cache.WaitForResume(ctx, consumer, p.Ending)
}

// Check returns an error unless the handler of msg may start. ctx carries the handler's transaction, if it has one. p
// may be nil.
//
// The outer stages have already checked for a pause, but the waits for a connection and for the inbox row can be long
// enough for a pause to begin since.
func (p *Pause) Check(ctx context.Context, msg *message.Message) error {
	if p == nil {
		return nil
	}

	// MayStart can query the database for the list of paused consumers. ErrStore makes its failure transient, so that
	// it does not count as an attempt.
	allowed, err := p.Cache.MayStart(ctx, p.Consumer(msg))
	if err != nil {
		return fmt.Errorf("%w: %w", inbox.ErrStore, err)
	}
	if !allowed {
		return delivery.ErrPaused
	}

	return nil
}
