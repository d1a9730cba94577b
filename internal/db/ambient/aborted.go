package ambient

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// On PostgreSQL, a failed statement aborts its transaction. The errors of later calls do not say which
// statement that was. A Session, the state that the calls in one transaction share, therefore remembers that
// statement, and adds it to the final error of the unit of work.

// abortingStatement is a statement that has aborted the transaction.
type abortingStatement struct {
	err              error
	site             string      // where the application ran the statement
	causedLaterError atomic.Bool // a later call has failed because of it
}

// abortsPostgresTx reports whether err is a failure that aborts a PostgreSQL transaction. It excludes "current
// transaction is aborted", which only follows from an earlier failure.
func abortsPostgresTx(err error) bool {
	return introspect.CodeOf(err).SQLState != "" && !dberror.Aborted(err)
}

// ToleratedRemedy says how to continue after a failed statement.
const ToleratedRemedy = "avoid the error, for example with ON CONFLICT, or return it from a nested work.Do and ignore it outside"

// recordResult remembers a statement that has aborted the transaction, with its call site, and returns err.
// The same error can arrive several times, for example from a statement and from its rows.
//
// If err only says that the transaction is aborted, it marks the remembered statement as the cause, so that
// clearAbortingStatement retains that statement. It also notes an error after which SQLite may have rolled back.
func (s *Session) recordResult(err error) error {
	s.recordSQLiteError(err)

	if err == nil {
		return nil
	}

	failure := err // a copy, so that only a failed call allocates
	s.lastErr.Store(&failure)

	last := s.abortedBy.Load()
	if alreadyRecorded := last != nil && errors.Is(err, last.err); alreadyRecorded {
		return err
	}

	switch {
	case abortsPostgresTx(err):
		s.abortedBy.Store(&abortingStatement{err: err, site: introspect.CallSite()})
	case last != nil && dberror.Aborted(err):
		last.causedLaterError.Store(true)
	}

	return err
}

// HasReturned reports whether err wraps the latest error of a call in the transaction, even if a rollback to a
// savepoint has followed. s may be nil.
func (s *Session) HasReturned(err error) bool {
	if s == nil {
		return false
	}

	last := s.lastErr.Load()
	if last == nil {
		return false
	}

	// errors.Is would miss the errors of bun's driver, which are not comparable.
	return introspect.AnyInChain(err, func(wrapped error) bool { return introspect.Identical(wrapped, *last) })
}

// clearAbortingStatement is called after a rollback to a savepoint, which makes the transaction usable again. It
// forgets the failed statement, unless a later call has already failed with "current transaction is aborted". The
// caller may still return that later error, and [Session.Explain] then needs the statement.
func (s *Session) clearAbortingStatement() {
	if last := s.abortedBy.Load(); last != nil && !last.causedLaterError.Load() {
		s.abortedBy.Store(nil)
	}
}

// Explain adds the failed statement to the error of an aborted transaction. s may be nil.
//
// Only the final error of a unit of work gets the cause, and the cause is quoted instead of wrapped. Suppose that an
// insert fails with a duplicate key, and a later statement fails because the transaction is aborted. If the second
// error wrapped the first, code that treats a duplicate key as "already done" would treat the second as a success.
func (s *Session) Explain(err error) error {
	if s == nil || err == nil {
		return err
	}

	cause := s.abortedBy.Load()
	if cause == nil {
		return err
	}

	text := fmt.Sprint(err) // unlike err.Error(), this does not panic if err holds a nil pointer

	// The text is checked too, because the application may have formatted the driver's error without wrapping it.
	if !dberror.Aborted(err) && !txmark.SaysAborted(text) {
		return err
	}

	remedy := "; " + ToleratedRemedy
	if strings.Contains(text, ToleratedRemedy) { // uow.OpError has already added the remedy
		remedy = ""
	}
	return fmt.Errorf("%s: uow: this statement aborted the transaction (%s): %w%s", cause.site, cause.err.Error(), err, remedy)
}
