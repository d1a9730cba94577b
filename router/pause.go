package router

import (
	"cmp"
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/schema"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file connects the router to the pauses that an operator sets for consumers. Package pipeline has
// the stages that obey them.

// watchPauses keeps the cache of pauses fresh, so that messages need no query. It logs when a
// consumer of this router is paused or resumed. It fails if the tables get another version.
func (r *Router) watchPauses(ctx context.Context) error {
	logged := map[string]bool{} // the consumers whose current pause has been logged

	for timeutil.Sleep(ctx, pauses.MaxAge) {
		// Other errors are ignored, because a delivery repeats the query if the snapshot is outdated, and then logs its
		// failure.
		err := r.refreshPauses(ctx)
		if errors.As(err, new(schema.VersionError)) {
			return err
		}
		if r.store.pauses == nil {
			continue
		}

		now := r.store.pauses.Last()
		for _, consumer := range now.Names {
			if !logged[consumer] && r.hasRunningHandler(consumer) {
				logged[consumer] = true
				logConsumerPaused.Log(r.logger, watermill.LogFields{"consumer": consumer})
			}
		}

		for consumer := range logged {
			if !now.IsPaused(consumer) {
				delete(logged, consumer)
				logConsumerUnpaused.Log(r.logger, watermill.LogFields{"consumer": consumer})
			}
		}
	}

	return nil
}

// removeEndedPauses deletes the rows of timed pauses after their end.
// It runs beside watchPauses, because a deletion can wait for locks.
func (r *Router) removeEndedPauses(ctx context.Context) error {
	if r.store.sql != nil {
		r.store.protocol.PauseTable().RemoveEnded(ctx, r.logger)
	}
	return nil
}

// refreshPauses refreshes the cache of pauses, with a query that also checks the schema version. A router without an
// inbox may have no forwarder either, so it reads the outbox's pauses only for that check.
func (r *Router) refreshPauses(ctx context.Context) (err error) {
	// No other process can pause a consumer of a test's private database, or migrate its tables.
	hasNoPauses := r.store.pauses == nil || r.store.pauses.Last().IsStillEmpty()
	if work := r.cfg.UnitOfWork; hasNoPauses && work != nil && backend.Of(work).IsPrivate() {
		return nil
	}

	ctx, cancel := context.WithTimeout(uow.Detach(ctx), startupQueryTimeout)
	defer cancel()

	if r.store.pauses != nil {
		_, err = r.store.pauses.FreshSnapshot(ctx)
	}
	if r.store.sql == nil && r.cfg.Outbox != nil {
		_, err = r.cfg.Outbox.Pauses(ctx)
	}
	return err
}

// hasRunningHandler reports whether a running handler has the consumer name, even if its inbox is off.
func (r *Router) hasRunningHandler(consumer string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	for h := range r.handlers {
		if h.plan.name == consumer {
			return true
		}

		// The handler's inbox queues can belong to other consumers.
		for _, queue := range h.inboxQueues {
			if queue.consumer == consumer {
				return true
			}
		}
	}

	return false
}

// Paused reports whether the handler's consumer is paused, for package routertest.
func (h *handler) Paused() bool {
	cache := h.router.store.pauses
	if cache == nil {
		return false
	}

	paused, _ := cache.PausedInTransaction(context.Background(), h.plan.name) // a delivery reports any error
	return paused
}

// pauseStages returns the stages that make the handler obey pauses, or nil if the router has no
// inbox.
func (h *handler) pauseStages() *pipeline.Pause {
	if h.router.store.pauses == nil {
		return nil
	}

	return &pipeline.Pause{
		Cache:    h.router.store.pauses,
		Store:    h.router.cfg.Inbox,
		Consumer: h.consumerForPause,
		Plan:     h.pausePlan,
		Ending:   h.ending,
		Logger:   h.logger,
	}
}

// consumerForPause returns the consumer whose pause applies to msg. A pause of the plan's consumer stops
// the whole handler, even if its subscriber delivers the stored messages of other consumers.
func (h *handler) consumerForPause(msg *message.Message) string {
	if h.router.store.pauses.Last().IsPaused(h.plan.name) {
		return h.plan.name
	}
	return h.consumerOf(msg)
}

// pausePlan decides how a message from the broker waits for the end of a pause. It is either stored in the retry
// queue and acked, or held, which means that it stays unacked.
//
// A held message is nacked after plan.HoldLimit, and is held again when it is redelivered. Many brokers count each nack
// toward a delivery limit, so a long pause could make them drop the message. plan.BrokerRetainsMessage is set if that
// cannot happen. Otherwise the message is stored if that keeps its order, or is held without a limit where possible.
func (h *handler) pausePlan(msg *message.Message) pipeline.PausePlan {
	p := &h.plan
	d := delivery.FromContext(msg.Context())

	// A log, such as Kafka or watermill-sql, has no delivery limit, so holding and nacking its messages is safe. A
	// partition in the message's context reveals Kafka even if a wrapper hides the subscriber's type.
	_, partitioned := introspect.Partition(d.Context)
	plan := pipeline.PausePlan{
		HoldLimit:            cmp.Or(p.transport.HoldLimit, broker.ShortHoldLimit),
		BrokerRetainsMessage: partitioned || p.transport.KeepsBacklog(),
	}

	// With a Joiner, the handler joins a transaction that the subscriber has begun for the message. That transaction
	// stays open while the message is held, so the hold must be short.
	joinsTransaction := p.spec.cfg.Joiner != nil
	inboxCanRedeliver := p.receivesStored && p.hasInbox
	if joinsTransaction {
		plan.HoldLimit = min(plan.HoldLimit, broker.TransactionHoldLimit)
	} else if !plan.BrokerRetainsMessage && inboxCanRedeliver {
		// A subscriber can add context values that are lost when the message is stored. The handler could fail
		// without them, so such a message is held instead.
		hasValues := d.Ordering.KeepsContext || introspect.HasOwnValues(d.Context, d.Subscription)
		plan.Store = h.storingKeepsOrder(msg, d.Ordering) && !hasValues
	}

	const unlimited = 0
	suspension := broker.SuspensionIn(d.Context)

	switch {
	case p.transport.Requeue != nil:
		// The subscriber can requeue a message without dead-lettering it, as package rabbitmq does. If it also stops
		// consuming during the pause, the requeued message stays in its queue, and is not nacked repeatedly. plan.Store
		// stays as it is, so a replica can still store a message that arrives before it stops consuming.
		if suspension != nil && suspension.RetainsBacklog {
			plan.BrokerRetainsMessage = true
		}

	case p.nackRemovesMessage():
		// Any nack would discard the message, so the hold has no limit. watermill-amqp still nacks an unsettled
		// message when it closes, so the message must be stored before that.
		plan.HoldLimit = unlimited
		plan.StoreBeforeNack = p.hasInbox

	case !plan.BrokerRetainsMessage && p.hasInbox && !joinsTransaction && p.transport.AckDeadline == 0:
		// Each nack could count toward a delivery limit, and no known ack deadline requires one, so the message is
		// never nacked. If the broker has a deadline after all and redelivers it, the inbox skips the duplicate.
		plan.HoldLimit = unlimited
	}

	return plan
}

// storingKeepsOrder reports whether msg can wait in the retry queue, because later messages either
// queue behind it or may overtake it.
//
// ordering.DefaultKey is the ordering key that the router generates for a partition or topic.
func (h *handler) storingKeepsOrder(msg *message.Message, ordering delivery.OrderingPlan) bool {
	p := &h.plan
	switch {
	case p.ordersByKey: // later messages with its key queue behind it
		return true
	case h.retryPolicy(msg).Aside: // a failure would store it too
		return true
	case ordering.DefaultKey != "" && !ordering.LeavesUnacked: // later messages queue behind its generated key
		return true
	case p.onBackoff == failHold: // ordering matters, and no key would keep later messages behind it
		return false
	case p.ordering == broker.Unknown:
		// A wrapper hides the ordering. Either of these traits then indicates an unordered subscriber inside it.
		return p.transport.IsSingleSequence || p.transport.Concurrent
	default:
		return p.ordering == broker.Unordered
	}
}

// offerSuspension returns a function with which a subscriber checks, without blocking, whether to stop
// consuming for a pause. It implements [broker.Handshake.OnSuspension].
//
// It returns nil if the store has no pauses, or if Subscribe has already returned (request.returned). Message contexts
// inherit the handshake, so such a late call comes from another subscription, which a handler has made with its
// message's context.
func (s *subscription) offerSuspension() (paused func() bool) {
	cache := s.router.store.pauses
	if cache == nil || s.request.returned.Load() {
		return nil
	}

	// The subscriber can call the function before the plan is resolved, so predict the consumer's name.
	spec := &s.request.spec
	expected, _ := rowformat.ResolveConsumer(s.router.cfg.naming(spec.name, spec.cfg.Consumer))
	named := spec.name != "" || spec.cfg.Consumer != ""

	return func() bool {
		now := cache.Last()
		switch {
		case len(now.Names) == 0:
			return false
		case s.planResolved.Load():
			return now.IsPaused(s.plan.name)
		case named:
			return now.IsPaused(expected)
		}

		// A handler that was added to the embedded Watermill router has no known name until Subscribe has returned.
		// Any pause may be its own, so the subscriber does not consume until the subscription is prepared.
		return !isClosed(s.prepared)
	}
}
