package router

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file decides how a handler relates to the transaction of a watermill-sql subscriber.
// That subscriber puts its transaction in each message's context. If a handler writes to it without a
// Joiner, its writes and its inbox row commit separately. The router then joins the transaction if it
// can, and otherwise stops the handler.

// mayJoin reports whether the handler has a Joiner, or can start to join its subscriber's transaction later. To
// join is to run in that transaction instead of a new one.
//
// The stages are built only once, so a handler can join later only if its settings would also be valid with a
// Joiner: it has a transaction per message, and no shared concurrency limit. DeliversSerially identifies
// watermill-sql.
func (h *handler) mayJoin() bool {
	p := &h.plan
	if p.spec.cfg.Joiner != nil {
		return true
	}

	return p.hasInbox && p.mode == execTransactional && p.transport.DeliversSerially && h.concurrencyLimit() == 0
}

// joinOrHalt runs after a handler was interrupted for using its subscriber's transaction without joining it.
// It reports whether the handler joins from now on, and otherwise stops the handler. It implements
// [pipeline.SubscriberTx.OnUse].
func (h *handler) joinOrHalt(tx *sql.Tx) (join bool) {
	// Only a shared pool proves that the inbox is in the subscriber's database. If BelongsTo cannot read the pool of
	// tx, samePool is false, and warnOfUnreadableDependencies has logged that error at startup.
	pool := backend.Of(h.router.cfg.UnitOfWork).StandardPool()
	samePool, _ := introspect.BelongsTo(tx, pool)

	// If the handler already has a Joiner, that Joiner has not found this transaction. Otherwise the router may join
	// for the handler, with the warning logJoinerMissing, unless Config.Strict rejects that warning.
	canJoin := h.plan.spec.cfg.Joiner == nil && h.mayJoin() && samePool
	if !canJoin || logJoinerMissing.Rejected(h.logger) {
		h.haltForMissingJoiner(pipeline.ErrNeedsJoiner)
		return false
	}

	h.logJoiningOnce.Do(func() { logJoinerMissing.Log(h.logger, h.logFields()) })
	return true
}

// haltForMissingJoiner logs that the handler needs a Joiner, and stops it. Only the first cause for stopping a handler
// takes effect.
func (h *handler) haltForMissingJoiner(cause error) {
	h.haltOnce.Do(func() {
		logHandlerNeedsJoiner.Log(h.router.logger, cause, h.logFields())
		h.halt(cause)
	})
}

// halt records cause for Run to return, and closes h.halted, which ends the subscription and fails liveness. It
// must run in h.haltOnce, because a second close would panic.
func (h *handler) halt(cause error) {
	h.router.recordFailure(fmt.Errorf("router: handler %q has stopped: %w", h.plan.spec.name, cause))
	close(h.halted)
}

// commitsSeparately reports whether the inbox row is configured to commit outside a subscriber's transaction.
func (p *plan) commitsSeparately() bool { return p.hasInbox && p.spec.cfg.Joiner == nil }

// reportWrappedSQL reports a wrapper around watermill-sql that the router could not recognize at startup, but whose
// message carries that subscriber's transaction. Such a wrapper can hand the transaction to the handler unnoticed,
// and a crash could then lose the handler's writes. reportWrappedSQL therefore stops the handler, unless
// the application has accepted the risk.
func (s *subscription) reportWrappedSQL(msg *message.Message) {
	if !s.plan.transport.MayWrapSQL || !s.plan.commitsSeparately() {
		return
	}

	// Values that the message inherits from s.ctx, the subscription's context, do not come from the subscriber, so
	// SQLTxKey ignores them.
	hasSQLTx := introspect.SQLTxKey(msg.Context(), s.ctx) != nil
	if !hasSQLTx {
		return
	}

	// A handler can publish to an in-process broker, which passes the message's context on to this handler. The
	// context then has the first handler's delivery, and the transaction belongs to that handler's subscriber, not to
	// ours.
	if delivery.FromContext(msg.Context()) != delivery.FromContext(s.ctx) {
		return
	}

	if err := s.reportRisk(logSQLWrapped, msg); err != nil {
		s.haltForMissingJoiner(err)
	}
}

// reportUnreadableContextValues reports a version of watermill-kafka or watermill-sql whose context values have
// changed. Only a message shows those values, so it checks the first one. Under Config.Strict, it stops
// the handler.
func (s *subscription) reportUnreadableContextValues(msg *message.Message) {
	if s.contextValuesChecked || !s.plan.hasInbox {
		return
	}
	s.contextValuesChecked = true

	cause := introspect.CheckValues(msg.Context(), s.ctx)
	if cause == nil {
		return
	}

	// The router may no longer recognize watermill-sql's transaction in a context. From now on, reading any context
	// value of watermill-sql counts as a use of that transaction.
	s.subscriberTx.TxTypeUnknown.Store(true)

	line := broker.UnreadableWarning(cause,
		"A failed message stays unacked during its backoff. Without a Joiner, a handler stops if it reads watermill-sql's transaction.")
	line.Log(s.logger, s.logFields())
	if err := line.Err(s.logger, s.logFields()); err != nil {
		// haltForMissingJoiner would log that the handler needs a Joiner, which is not the cause here.
		s.haltOnce.Do(func() { s.halt(err) })
	}
}

// warnOfMissingSubscriberTx logs once if a handler without a Joiner looks for watermill-sql's transaction in
// a stored message, which has none. It implements [pipeline.SubscriberTx.OnMissing]. As in mayJoin, DeliversSerially
// identifies watermill-sql.
func (h *handler) warnOfMissingSubscriberTx(ctx context.Context) {
	if h.plan.transport.DeliversSerially && h.plan.spec.cfg.Joiner == nil && delivery.RouteIn(ctx).FromInbox {
		h.logStoredNeedsJoinerOnce.Do(func() {
			logStoredMessageNeedsJoiner.Log(h.router.logger, uow.ErrNoTransaction, h.logFields())
		})
	}
}

// chooseIsolation returns the level of the transactions that the router begins for the handler. sql.LevelDefault
// stands for the level of work.
func (p *plan) chooseIsolation(work *uow.UnitOfWork) sql.IsolationLevel {
	cfg := p.spec.cfg
	if cfg.Isolation != sql.LevelDefault || cfg.Joiner == nil {
		return cfg.Isolation
	}

	// With a Joiner, the broker's messages run at the subscriber's level. Stored messages run in the
	// router's transactions, which must not be weaker.
	subscriberLevel := p.transport.Isolation
	if subscriberLevel <= max(work.Isolation(), sql.LevelReadCommitted) {
		return sql.LevelDefault
	}

	// Stepwise identifies MySQL, where the library does not support Repeatable Read; see
	// [pipeline.Problems.CheckIsolation]. Serializable is the next level that is not weaker than the subscriber's.
	if backend.Of(work.Dialect()).Stepwise {
		return sql.LevelSerializable
	}

	return subscriberLevel
}
