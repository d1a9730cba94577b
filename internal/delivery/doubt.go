package delivery

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/uow"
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
	DoubtUncommitted Doubt = "the handler returned nil or made another call after it had left its transaction unusable"
	DoubtUnrecorded  Doubt = "the leased handler succeeded, but the database did not record its success"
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

// RecordLeasedSuccess records that a leased handler has returned nil, although its run fails. No rollback undoes its
// remote call, so the delivery has [DoubtUnrecorded] even if a later run fails in the handler. d may be nil.
func (d *Delivery) RecordLeasedSuccess() {
	if d == nil {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.journal.hadLeasedSuccess = true
}

// HadLeasedSuccess reports whether [Delivery.RecordLeasedSuccess] was called. d may be nil.
func (d *Delivery) HadLeasedSuccess() bool {
	if d == nil {
		return false
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	return d.journal.hadLeasedSuccess
}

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

type doubtfulError struct {
	error
	doubt Doubt
}

func (e doubtfulError) Unwrap() error { return e.error }

// doubtOf returns the doubt about a run that has returned err, or "".
func doubtOf(err error) Doubt {
	if onlySaysAborted(err) {
		return DoubtUncommitted
	}

	var doubtful doubtfulError
	if errors.As(err, &doubtful) {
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

// onlySaysAborted reports whether err says that an earlier statement has aborted the transaction, without including
// that statement's error. The handler has then ignored the statement's failure. Such a handler is treated like one that
// returns nil in an aborted transaction: it has often found its work already done.
func onlySaysAborted(err error) bool {
	if includesFailedStatement(err) {
		return false
	}

	if dberror.Aborted(err) {
		return true
	}

	// An error that was wrapped without %w has lost its code, so only its text is left.
	return txmark.SaysAborted(fmt.Sprint(err))
}

// includesFailedStatement reports whether err, or an error that it wraps or joins, is an error of PostgreSQL or MySQL
// other than "the transaction is aborted".
func includesFailedStatement(err error) bool {
	if introspect.IsNil(err) {
		return false
	}

	// The unit of work joins the error of its own rollback to that of the handler. That error is not one of the
	// handler's statements, so it does not count.
	if _, fromUnitOfWork := err.(*uow.OpError); fromUnitOfWork { //nolint:errorlint // each error of the tree is examined separately
		return false
	}

	// An error that wraps nothing is either a driver's error with a code, or a text that may quote one.
	wrapped := unwrapAll(err)
	if len(wrapped) == 0 {
		code := introspect.CodeOf(err)
		if code.SQLState != "" || code.MySQL != 0 {
			return !dberror.Aborted(err)
		}

		return quotesFailedStatement(fmt.Sprint(err))
	}

	// MySQL can roll back the whole transaction when a statement fails. Package mysqluow then fails each later
	// statement with an error that wraps both a marker and the first failure. A handler that returns such an error has
	// ignored the first failure, so the wrapped failure does not count.
	if slices.ContainsFunc(wrapped, isRollbackMarker) {
		return false
	}

	// A wrapper can quote one error with %v, and wrap another. Remove the texts of the wrapped errors, which the
	// recursion examines, so that only the wrapper's own text is searched for a quoted error.
	addedText := fmt.Sprint(err)
	for _, inner := range wrapped {
		addedText = strings.Replace(addedText, fmt.Sprint(inner), "", 1)
	}

	return slices.ContainsFunc(wrapped, includesFailedStatement) || quotesFailedStatement(addedText)
}

var (
	// serverErrorText matches a server's error as lib/pq, pgx, bun or MySQL's driver prints it.
	serverErrorText = regexp.MustCompile(`\bpq: |\bSQLSTATE[ =]\w{5}\b|\bError \d{4} \(\w{5}\): `)
	// abortedText matches the parts of the error "the transaction is aborted" that serverErrorText would match too.
	abortedText = regexp.MustCompile(`(?i)pq: (current transaction is aborted|could not complete operation in a failed)|SQLSTATE[ =]25P02`)
)

// quotesFailedStatement is like includesFailedStatement, for the text of an error that was wrapped without %w.
func quotesFailedStatement(text string) bool {
	// An ambient database runs statements in the transaction of their context. If one fails with "aborted", that
	// database appends the earlier, ignored error as an explanation. The handler has not returned that error itself, so
	// the quote does not count.
	if strings.Contains(text, ambient.AbortedBy) {
		return false
	}

	// Remove the mentions of "the transaction is aborted", and search the rest for any other error of the server.
	return serverErrorText.MatchString(abortedText.ReplaceAllString(text, ""))
}

// isRollbackMarker reports whether err is mysqluow.ErrRolledBack itself. It matches a method, because this package must
// not import a driver's package.
func isRollbackMarker(err error) bool {
	_, ok := err.(interface{ TransactionAborted() })
	return ok
}

// unwrapAll returns the errors that err wraps directly.
func unwrapAll(err error) []error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return joined.Unwrap()
	}
	if wrapped := errors.Unwrap(err); wrapped != nil {
		return []error{wrapped}
	}
	return nil
}
