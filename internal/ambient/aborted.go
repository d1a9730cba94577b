package ambient

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// On PostgreSQL, a failed statement aborts its transaction. The errors of later calls do not say which
// statement that was, so the session adds it.

// failure is a statement that has aborted the transaction.
type failure struct {
	err    error
	site   string
	harmed atomic.Bool // a later call has failed because of it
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
		s.failed.Store(&failure{err: err, site: introspect.CallSite()})
	}
}

// Explain adds the failed statement to the error of an aborted transaction, even if the application has
// replaced that error. s may be nil.
func (s *Session) Explain(err error) error {
	if s == nil || err == nil {
		return err
	}
	cause := s.failed.Load()
	if cause == nil {
		return err
	}
	text := fmt.Sprint(err) // err may be a nil pointer
	if dialect.Aborted(err) || FailedCommit.MatchString(text) {
		cause.harmed.Store(true)
	}
	if !cause.harmed.Load() || strings.Contains(text, abortedText) {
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
	text := fmt.Sprintf("%s: %s (%v): %v", e.cause.site, abortedText, e.cause.err, e.err)
	if strings.Contains(text, ToleratedRemedy) { // from uow.OpError
		return text
	}
	return text + "; " + ToleratedRemedy
}

func (e abortedError) Unwrap() error { return e.err }

const abortedText = "uow: this statement aborted the transaction"

// ToleratedRemedy says how to continue after a failed statement.
const ToleratedRemedy = "avoid the error, for example with ON CONFLICT, or return it from a nested work.Do and ignore it outside"
