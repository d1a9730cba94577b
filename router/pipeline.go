package router

import (
	"cmp"
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// ErrOutputWithoutOutbox is returned when a handler that has an inbox but no outbox returns
// messages. A crash between the commit and their publication would lose those messages.
var ErrOutputWithoutOutbox = middleware.ErrOutputWithoutOutbox

var newAttempts = pipeline.NewAttempts.(func(middleware.FailureStore, middleware.AttemptsConfig) pipeline.Attempts)

// buildStages returns the middlewares that the handler's settings require. Package pipeline defines
// their order.
func (h *handler) buildStages() (s pipeline.Stages, err error) {
	p, router, identity := &h.plan, &h.router.cfg, h.inboxConfig()
	s = pipeline.Stages{
		Requeue: p.transport.Requeue, CustomID: p.spec.cfg.MessageID != nil, Redelivered: p.spec.cfg.Redelivered,
		RequeueAll:  p.transport.Discards || p.backsOff() && p.nackDiscards(), // the backoff continues at the next delivery
		Telemetry:   middleware.Telemetry(identity),
		Interrupted: middleware.Interrupted,
		Retry: middleware.Retry(middleware.RetryConfig{
			Tries: p.retry.Tries, Interval: p.retry.Interval, MaxInterval: p.retry.MaxInterval, Permanent: p.retry.Permanent,
			LongPausesOutside: p.backsOff() && p.onFailure != failTopic,
		}, identity),
		ShortErrors:      middleware.ShortErrors,
		Recover:          middleware.Recover,
		RejectUnreadable: h.rejectUnreadable,
		Pause:            h.pauseStages(),
		Redelivery:       h.redelivery(),
	}
	if s.Requeue == nil && p.transport.Disconnect != nil {
		s.Requeue = h.disconnect
	}
	if limit := h.concurrencyLimit(); limit > 0 {
		s.Limit = (&limiter{limit: limit}).stage
	}
	if s.Redelivered == nil {
		s.Redelivered = p.transport.Redelivered
	}
	if h.mayJoin() {
		s.Abandoned = middleware.Abandoned
	}
	h.subscriberTx.Joiner, h.subscriberTx.OnUse, h.subscriberTx.OnMissing = p.spec.cfg.Joiner, h.onSubscriberTx, h.onMissingSubscriberTx
	if p.inbox && !p.transport.PlainContext {
		s.SubscriberTx = &h.subscriberTx
	}
	if p.inbox {
		s.Attempts = newAttempts(router.Inbox, h.attemptsConfig())
	}
	h.warnOfSkippedDeadHook()
	if p.inbox && h.decode.Load() != nil {
		s.MarkUnreadable = markUnreadable
	}
	if h.former != nil {
		s.FormerName = middleware.SeenFormerly(h.former, identity, func(*message.Message) bool { return true }, h.router.closing)
	}
	s.Strict = h.strictChecks()
	if p.mode != execBatch { // middleware.Batch contains these stages
		h.addTransaction(&s)
	}
	if p.onFailure == failTopic {
		s.DeadLetter, err = middleware.DeadLetter(router.DeadLetter.Publisher, router.DeadLetter.Topic, identity)
	}
	return s, err
}

func (h *handler) addTransaction(s *pipeline.Stages) {
	p, router, identity, transaction := &h.plan, &h.router.cfg, h.inboxConfig(), h.unitOfWorkConfig()
	store, outbox := h.stores()
	if p.inbox {
		s.Seen = middleware.Seen(store, identity, s.Redelivered)
	}
	if p.inbox && !p.outbox && !router.AcceptOutputLoss {
		s.RefuseOutput = middleware.RefuseOutput
	}
	if p.outbox {
		h.warnOfUnreadableDelay()
		s.DelayOutput = delayOutput(p.spec.publisher)
	}
	if p.mode == execLeased {
		lease := cmp.Or(p.spec.cfg.Lease, middleware.DefaultLease)
		s.Transaction = middleware.Leased(router.UnitOfWork, store, middleware.LeasedConfig{
			Lease: func(*message.Message) time.Duration { return lease }, Inbox: identity, UnitOfWork: transaction, Outbox: outbox,
		})
		return
	}
	s.Transaction = middleware.UnitOfWork(router.UnitOfWork, transaction)
	// With Watermill's requestreply, these fields roll back the writes of a command handler that
	// replies with an error. The reply can use the outbox store even with EnableOutbox off.
	s.Work, s.Replies = router.UnitOfWork, router.Outbox
	if p.inbox {
		s.Inbox = middleware.Inbox(store, identity)
	}
	if p.outbox {
		s.Outbox = middleware.Outbox(outbox)
	}
	if p.mode == execShared {
		s.Shared = middleware.Shared(router.UnitOfWork, store, middleware.SharedConfig{
			MaxMessages: p.batchSize, Order: position, Inbox: identity, UnitOfWork: transaction, Outbox: outbox,
		})
	}
}

// batchHandler adapts the batch function fn to Watermill, which passes one message per call. The
// returned handler collects the messages of concurrent calls into batches for fn.
func (h *handler) batchHandler(fn middleware.BatchFunc) message.HandlerFunc {
	store, outbox := h.stores()
	return middleware.Batch(h.router.cfg.UnitOfWork, store, middleware.BatchConfig{
		MaxMessages: h.plan.batchSize, Wait: h.plan.spec.batch.Wait,
		Order: position, Inbox: h.inboxConfig(), UnitOfWork: h.unitOfWorkConfig(), Outbox: outbox,
	}, func(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
		if err := h.stages.Pause.Check(ctx, messages[0]); err != nil {
			return nil, pipeline.Excuse(err)
		}
		if err := h.subscriberTx.Check(messages[0].Context()); err != nil {
			return nil, err
		}
		produced, err := fn(ctx, messages)
		for _, msg := range messages {
			err = cmp.Or(h.subscriberTx.Check(msg.Context()), err)
		}
		return produced, err
	})
}

func position(msg *message.Message) uint64 { return delivery.RouteIn(msg.Context()).Position }

// stores returns the inbox and the outbox. Each is nil if it is disabled for this handler.
func (h *handler) stores() (store Inbox, outbox Outbox) {
	if h.plan.inbox {
		store = h.router.cfg.Inbox
	}
	if h.plan.outbox {
		outbox = h.router.cfg.Outbox
	}
	return store, outbox
}

func (h *handler) consumer(msg *message.Message) string {
	return delivery.Consumer(msg, h.plan.consumer)
}

func (h *handler) inboxConfig() middleware.InboxConfig {
	return middleware.InboxConfig{
		Consumer: h.consumer, MessageID: h.plan.spec.cfg.MessageID, IdempotencyKey: h.plan.spec.cfg.IdempotencyKey,
		Logger: h.router.logger, MeterProvider: h.router.cfg.MeterProvider,
	}
}

func (h *handler) unitOfWorkConfig() middleware.UnitOfWorkConfig {
	cfg := middleware.UnitOfWorkConfig{Closing: h.router.closing, Logger: h.router.logger, Consumer: h.consumer}
	cfg.SpareConnections, cfg.Isolation = h.router.cfg.SpareConnections, h.plan.isolation
	if h.mayJoin() {
		cfg.Joiner = h.join
	}
	return cfg
}
