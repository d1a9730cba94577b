package router

import (
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/batch"
)

// rerunMiddlewaresAfterRollbacks makes the application's middlewares run again if the handler's messages share a
// transaction that is rolled back. Watermill must not have applied those middlewares to the handler yet.
func (h *handler) rerunMiddlewaresAfterRollbacks() {
	application := &h.stages.Application
	sharesTransactions := h.plan.mode == execShared || h.plan.mode == execBatch
	if !sharesTransactions || application.HasNoMiddlewares {
		return
	}

	// A filter that lets each message pass once would drop the second pass. Without an inbox, such a filter is usual,
	// and nothing would notice the loss.
	if !h.plan.hasInbox || h.router.hasDeduplicator(&h.plan) {
		return
	}

	// Only an error can end a pass through the middlewares, because they may act on a success, as by deleting a stored
	// payload. For that error, Watermill's PoisonQueue would publish healthy messages, its CircuitBreaker would open, and
	// its Retry would call the handler with the used context. With 2 failures among 60 messages, the breaker would let
	// 8 through instead of 58, and the poison queue would publish 55 instead of 2.
	err := introspect.WrapErrorDrivenMiddlewares(embeddedRouter(h.router), h.plan.spec.name, batch.ShieldFromRollbacks)
	logline.IfUnreadable(h.startupLogger(), err,
		"After the rollback of a shared transaction or a batch, the handler runs again without the middlewares.")

	application.PassesAgain = err == nil
}
