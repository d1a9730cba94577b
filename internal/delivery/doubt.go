package delivery

import (
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
)

// A dead hook usually compensates for a message that has failed, for example with a refund. After some failures,
// however, the handler's work may have succeeded, and a compensation would undo it. This file recognizes those
// failures, which are called doubts. [Delivery.LeaveUnit] records the doubt of each failed run.

// A Doubt is the reason why a message becomes dead without its hook, although it has been retried like a failure.
type Doubt string

// The values of Doubt complete the sentence of [Doubt.Explain].
const (
	DoubtExpired     Doubt = "an expired lease does not show that the handler failed"
	DoubtCrashed     Doubt = "another message may have caused the crash"
	DoubtKeyMissing  Doubt = "the message failed before it had an idempotency key, so it may be a duplicate of a processed message"
	DoubtReturnedNil Doubt = "the handler returned nil"
	DoubtAborted     Doubt = "the error says that an earlier statement had aborted the transaction"
	DoubtSucceeded   Doubt = "the leased handler has succeeded"
	DoubtIntake      Doubt = "the throttled consumer may already have this message"
	DoubtOrigin      Doubt = "the error may be a conflict or an outage of the inbox's own database, which does not show that the message has failed"
	DoubtSwallowed   Doubt = "a middleware ignored the error"
	DoubtRefused     Doubt = "the library rejected a call of the program, which does not show that the message has failed"
)

// Explain adds d to the error of a dead message. The doubt precedes cause in the text, because a long error is
// truncated at its end.
func (d Doubt) Explain(cause error) error {
	return fmt.Errorf("the dead hook did not run, because %s: %w", d, cause)
}

// RecordRefusal records that one of the library's own rules has failed a run or a call of this delivery, such as a
// call without the handler's context. That is a mistake in the program, and says nothing about the message, so the
// delivery then runs no dead hook. The record is separate from the error, which the application can replace or drop.
// d may be nil.
func (d *Delivery) RecordRefusal() {
	if d == nil {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.journal.hadRefusal = true
}

// RecordReturnedNil records that the handler has returned nil in the current run. Any failure of that run then has
// [DoubtReturnedNil]. d may be nil.
func (d *Delivery) RecordReturnedNil() {
	if d != nil {
		d.effects.returnedNil.Store(true)
	}
}

// ForgetReturnedNil reverts [Delivery.RecordReturnedNil], because the nil has not come from a handler. d may be nil.
func (d *Delivery) ForgetReturnedNil() {
	if d != nil {
		d.effects.returnedNil.Store(false)
	}
}

// ReturnedNil reports whether [Delivery.RecordReturnedNil] was called in the current run. d may be nil.
func (d *Delivery) ReturnedNil() bool { return d != nil && d.effects.returnedNil.Load() }

// Attach returns err with the doubt d, for a step inside the unit that fails although the message's work may be done.
// The unit records the doubt of the error with which its run ends. A retried transaction, or an error that the handler
// has overcome, therefore leaves no doubt behind.
//
// An error keeps its first doubt, which comes from the step that is closest to the cause.
func (d Doubt) Attach(err error) error {
	if errors.As(err, new(doubtfulError)) {
		return err
	}
	return doubtfulError{error: err, doubt: d}
}

// IsAttachedTo reports whether err has the doubt d from [Doubt.Attach].
func (d Doubt) IsAttachedTo(err error) bool {
	doubtful, ok := errors.AsType[doubtfulError](err)
	return ok && doubtful.doubt == d
}

type doubtfulError struct {
	error
	doubt Doubt
}

func (e doubtfulError) Unwrap() error { return e.error }

// doubtOf returns the doubt about a run that has failed with err, or "".
func doubtOf(err error, handlerReturnedNil bool) Doubt {
	if handlerReturnedNil {
		return DoubtReturnedNil
	}

	// The handler has continued after a failed statement, often because that showed its work to be done. An error that
	// was wrapped without %w has lost its code, so only its text is left.
	if dberror.Aborted(err) || txmark.SaysAborted(fmt.Sprint(err)) {
		return DoubtAborted
	}

	if doubtful, ok := errors.AsType[doubtfulError](err); ok {
		return doubtful.doubt
	}

	// Package uow marks a conflict or an outage that has left the handler's transaction intact, if it comes from the
	// same kind of database. It can come from another connection to the inbox's database, or from a savepoint that the
	// application has rolled back.
	var foreign interface{ FromAnotherConnection() }
	if errors.As(err, &foreign) {
		return DoubtOrigin
	}

	return ""
}
