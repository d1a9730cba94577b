package attempts

import (
	"context"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
)

// Code outside the library's stages can ack a message before it is handled, as Watermill's InstantAck does in front of
// a middleware.Chain. A nack then has no effect, so the delivery holds the only copy of a message that fails. This file stores
// such a message as dead.
//
// The dead hook does not run, and the delivery still returns its error, because a retry middleware outside the chain
// can run the message again. Its success supersedes the dead row of a broker's message.

// errAckedEarly explains why a message is dead after a single delivery.
var errAckedEarly = errors.New("the message was acked before it was handled, so it cannot be redelivered; " +
	"remove InstantAck or the early call of Ack, and replay the message")

// KeepAcked implements [pipeline.Attempts].
func (a *Stage) KeepAcked(msg *message.Message, cause error) {
	defer msg.SetContext(msg.Context())

	if e := newExecutor(a, msg); e.wasAckedEarly() {
		e.buryAcked(cause)
	}
}

// wasAckedEarly reports whether the subscriber has already received an ack for the running delivery.
func (j *job) wasAckedEarly() bool { return delivery.IsAcked(j.record.Delivery.Message) }

// buryIfAckedEarly stores the message as dead if it is already acked, and its delivery has ended with err without
// processing it.
func (e *executor) buryIfAckedEarly(err error) {
	if !e.wasAckedEarly() {
		return
	}

	outcome, _ := e.record.Delivery.Outcome()

	switch {
	case failure.IsPaused(err): // the pause stages hold the message, and call KeepAcked if they give up
	case errors.Is(err, inbox.ErrPhantom): // there is no message
	case err != nil:
		e.buryAcked(err)
	case e.record.Key.Claim != nil && outcome == delivery.Duplicate && e.storedRowID == "":
		// On the ack, the inbox subscriber marks an accepted message as processed. If that happens first, the inbox
		// stage takes the message for a duplicate.
		e.buryAcked(errors.New("the handler did not run"))
	}
}

// buryAcked stores an acked message that has failed with cause as dead.
func (e *executor) buryAcked(cause error) {
	// Most subscribers cancel a message's context when it is acked, which must not end the wait for the database.
	e.ctx = context.WithoutCancel(e.ctx)
	cause = fmt.Errorf("%w: %s", errAckedEarly, cause.Error())

	// The errors are dropped, because each failed write is logged, and the delivery has no nack left to send.
	if e.record.Delivery.Stored != nil { // the ack has finished the delivered row
		_ = e.buryUnlessCanceled(func(inbox.State) error { return e.buryPartlyProcessed(ackedEarly, cause) })
		return
	}

	f := e.newFailure(ackedEarly, cause, noAdvanceCount)
	f.hasInvalidID = !e.hasValidID()
	_ = e.retryUntilAvailable(func() error {
		err := e.resolveFailure(e.record.ForFailure(e.ctx), f)
		if errors.Is(err, inbox.ErrInFlight) { // another delivery has the message, and stores its own failure
			return nil
		}
		return err
	})
}
