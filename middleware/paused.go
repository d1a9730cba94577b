package middleware

import (
	"cmp"
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	pausecache "github.com/watermill-inbox/watermill-inbox/internal/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
)

// isPaused reports whether the handler was not started because its consumer is paused.
func isPaused(err error) bool { return err != nil && errors.Is(err, delivery.ErrPaused) }

// pauseStages returns the stages that make a chain obey pauses, or nil if the store has none.
func (c ChainConfig) pauseStages() *pipeline.Pause {
	source, ok := unwrap.As[pausecache.Source](c.Inbox)
	if !ok {
		return nil
	}
	cache := pausecache.NewCache(source)
	return &pipeline.Pause{
		Cache: cache, Consumer: c.Consumer, Logger: c.Logger, Ending: c.Transaction.Closing,
		Plan: func(msg *message.Message) pipeline.PausePlan { return c.pausePlan(msg, cache) },
	}
}

func (c ChainConfig) pausePlan(msg *message.Message, cache *pausecache.Cache) pipeline.PausePlan {
	ctx, consumer := msg.Context(), c.Consumer(msg)
	name := message.SubscriberNameFromCtx(ctx)
	traits := transport.Inspect("", DefaultAttempts, transport.Named(name))
	plan := pipeline.PausePlan{Hold: cmp.Or(c.Policy.Hold, defaultHold), Safe: traits.KeepsBacklog()}
	// Only Policy.Aside shows that an inbox subscriber delivers stored messages.
	plan.Store = c.Policy.Aside && c.Transaction.Joiner == nil && !plan.Safe
	d := delivery.In(ctx)
	switch s := transport.SuspensionIn(ctx); {
	case s != nil && delivery.In(d.Context) == nil: // otherwise an in-process broker has passed s on
		s.While(func() bool { return cache.Paused(context.Background(), consumer) })
		plan.Hold, plan.Safe = cmp.Or(c.Policy.Hold, transport.PauseHold), s.Safe
		plan.Requeue = func() { s.Requeue(d.Message) }
	case transport.NackMayDiscard(name):
		plan.Hold = 0
	case traits.Serial, c.Transaction.Joiner != nil:
		plan.Hold = min(plan.Hold, transport.TransactionHold)
	case traits.Ordering == transport.Unknown && c.Policy.Hold == 0 && ctx.Done() != nil:
		plan.Hold = 0 // each nack could count toward a delivery limit
	}
	return plan
}
