package attempts

import (
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
)

// A middleware can do work after the handler's commit, such as updating a search index. If that work fails, the message
// is already processed, so an ack would lose the work without a trace. This file stores such a message as dead. A replay
// of its row runs the middlewares again, and the inbox then skips the handler.

// buryIfFailedAfterCommit stores the message as dead if it is processed, and cause is the failure of a middleware that
// had further work to do. If done is true, err is the result of the delivery.
func (e *executor) buryIfFailedAfterCommit(cause error) (done bool, err error) {
	id, failed := e.failedAfterSuccess(cause)
	if !failed {
		return false, nil
	}

	// The run may have skipped the message because it is canceled, or because another ID has its idempotency key.
	// Nothing has then committed under this ID, so the middlewares have no work to finish.
	key := inbox.Key{Consumer: e.record.Key.Consumer, MessageID: id}
	state, err := e.awaitFinalState(key)
	if err != nil {
		return true, err
	}
	if state == inbox.StateCanceled {
		return false, nil
	}
	if state != inbox.StateHandled && !e.isInJoinedTx(e.ctx, key, nil) {
		return false, nil
	}

	identity.LogFailedAfterCommit.Log(e.cfg.Logger, inboxkey.LogFields(key))
	if identity.LogFailedAfterCommit.AcceptedBy(e.cfg.Logger) {
		return false, nil
	}

	cause = fmt.Errorf("the message is processed, but a middleware failed afterward; "+
		"a replay runs the middlewares and skips the handler: %s", cause.Error())
	r := e.record.ForFailureAfterCommit(e.ctx, id)
	return true, e.buryInOtherRow(r, e.newFailure(failedAfterCommit, cause, noAdvanceCount))
}

// failedAfterSuccess reports whether the delivery has failed with cause although a run has processed or skipped the
// message, and nothing else would run the middlewares again. id is the ID under which the message is deduplicated.
func (e *executor) failedAfterSuccess(cause error) (id string, failed bool) {
	d := e.record.Delivery

	if !d.Verdict().EverSucceeded {
		// The replay of an earlier such failure can fail before it reaches the inbox stage. It must stay dead then,
		// instead of being acked as a duplicate.
		id, isReplay := identity.IDOfFailureAfterCommit(d.Stored)
		return id, isReplay && !inbox.Transient(cause)
	}

	// After an interruption, a broker redelivers the message. A message that is already acked has no redelivery, and
	// neither has a stored one, because the commit has finished its row.
	mayBeRedelivered := d.Stored == nil && !e.wasAckedEarly()

	// An open circuit breaker can reject the immediate retry, which counts as an interruption shortly after an outage.
	// It would also reject the redelivery, which would then be acked as a duplicate, so that failure is stored now.
	retryWasRejected := !d.Verdict().Calls.Started && e.ctx.Err() == nil

	if mayBeRedelivered && inbox.Transient(cause) && !retryWasRejected && !e.isProcessedDespite(cause) {
		return "", false
	}

	key, confirmed := d.ConfirmedKey()
	return key.MessageID, confirmed
}
