package attempts

import (
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
)

// A middleware swallows an error if it returns nil after a failed run, as Watermill's IgnoreErrors and PoisonQueue do.
// The run is rolled back nevertheless, so an ack can lose its writes and messages. A retry is no remedy: the middleware
// would act again, for example by publishing another copy.

// errSwallowed is the error of a message that a middleware acks after its handler has failed.
var errSwallowed = errors.New("acknowledged although its handler had failed, because a middleware swallowed the error")

// afterSwallowed acts on a delivery whose run has failed with handlerErr, although the following stages have returned
// nil. It reports whether it has marked the message as dead. Otherwise the message is acked and leaves no record.
func (e *executor) afterSwallowed(handlerErr error, hasAdvanceCount bool) (dead bool, _ error) {
	d := e.record.Delivery

	// A broker's message that was stored only to wait, as during a pause, is treated as if the broker had delivered it.
	likeBrokerMessage := d.Stored == nil
	if d.Stored != nil {
		onlyWaited, err := d.Stored.OnlyWaited()
		if err != nil {
			err = fmt.Errorf("%w: %w", inbox.ErrStore, err)
			return false, e.afterTransient(e.newFailure(failedRun, err, hasAdvanceCount))
		}
		likeBrokerMessage = onlyWaited
	}

	poisoned := pipeline.Poisoned(d, e.msg, handlerErr)
	if likeBrokerMessage && (poisoned || !e.mustKeepSwallowed(handlerErr)) {
		if d.Stored != nil {
			d.Stored.MustDelete.Store(true) // makes the inbox subscriber delete the row
		}
		return false, nil
	}

	cause := errSwallowed
	if handlerErr != nil {
		cause = fmt.Errorf("%w: %s", cause, handlerErr.Error())
	}

	// A poison queue declares that the message has failed. Any other middleware may regard the error as harmless.
	kind := swallowedByMiddleware
	if poisoned {
		kind = sentToPoisonQueue
	}

	f := e.newFailure(kind, cause, hasAdvanceCount)
	f.hasInvalidID = !e.hasValidID()
	return true, e.resolveFailure(e.record.ForFailure(e.ctx), f)
}

// mustKeepSwallowed reports whether an ack would lose work that the application expects to be done. If so, it warns
// once per consumer.
func (e *executor) mustKeepSwallowed(handlerErr error) bool {
	d := e.record.Delivery

	// The library's own refusal is no error that the application can have meant to ignore.
	if d.Verdict().Doubt == delivery.DoubtRefused || failure.IsInvalidMessage(handlerErr) {
		return true
	}
	if !d.Effects().LostByFailure() {
		return false
	}

	key := e.record.Key
	if e.recordFirstWarning(pipeline.LogErrorSwallowed.Event, key.Consumer) {
		pipeline.LogErrorSwallowed.Log(e.cfg.Logger, inboxkey.LogFields(key))
	}

	return !pipeline.LogErrorSwallowed.AcceptedBy(e.cfg.Logger)
}
