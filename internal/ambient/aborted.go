package ambient

import (
	"errors"
	"fmt"
	"regexp"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// On PostgreSQL, a failed statement aborts its transaction. The errors of later calls do not say which
// statement that was, so the session adds it.

// failure is a statement that has aborted the transaction.
type failure struct {
	err  error
	site string
}

// aborts reports whether err comes from PostgreSQL, and is not the result of an earlier failure.
func aborts(err error) bool {
	var server interface{ SQLState() string }
	var pgdriver interface{ Field(code byte) string }
	return (errors.As(err, &server) || errors.As(err, &pgdriver)) && !dialect.Aborted(err)
}

// FailedCommit matches the errors that lib/pq and pgx return for a commit after a failed statement.
var FailedCommit = regexp.MustCompile(`(?i)operation in a failed transaction|commit unexpectedly resulted in rollback`)

// record notes the error of a statement. Its rows can report the same error several times.
func (s *Session) record(err error) {
	if last := s.failed.Load(); aborts(err) && (last == nil || !errors.Is(err, last.err)) {
		s.failed.Store(&failure{err, introspect.CallSite()})
	}
}

// Explain adds the failed statement to the error of an aborted transaction. s may be nil.
func (s *Session) Explain(err error) error {
	if s == nil || err == nil {
		return err
	}
	cause := s.failed.Load()
	if cause == nil || errors.As(err, new(abortedError)) || !dialect.Aborted(err) && !FailedCommit.MatchString(err.Error()) {
		return err
	}
	return abortedError{err, cause}
}

// abortedError does not wrap the error of its cause, which the application would take for "already done" again.
type abortedError struct {
	err   error
	cause *failure
}

func (e abortedError) Error() string {
	return fmt.Sprintf("%s: uow: this statement aborted the transaction (%v); %s: %v", e.cause.site, e.cause.err, toleratedRemedy, e.err)
}

func (e abortedError) Unwrap() error { return e.err }

const toleratedRemedy = "use ON CONFLICT, or return its error from a nested work.Do and ignore it outside"
