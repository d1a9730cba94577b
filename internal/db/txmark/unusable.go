package txmark

import (
	"errors"
	"regexp"
	"strings"
)

// FailedCommit matches the errors that lib/pq and pgx return for a commit after a failed statement.
var FailedCommit = regexp.MustCompile(`(?i)operation in a failed transaction|commit unexpectedly resulted in rollback`)

// SaysAborted reports whether an error text is that of a statement or commit in an aborted PostgreSQL transaction. It
// takes the text, because code that wraps an error without %w loses the error's type and code.
func SaysAborted(text string) bool {
	return FailedCommit.MatchString(text) || strings.Contains(text, "current transaction is aborted")
}

// Unusable marks err as the result of an earlier call that has left the transaction unable to continue.
// The text of err does not change.
//
// The stages use the mark to tell a transaction that could not commit from an ordinary error of the handler. An
// ambient *sql.Conn uses it to learn that its statement never ran.
func Unusable(err error) error { return unusableError{err} }

// IsUnusable reports whether err contains a result of [Unusable].
func IsUnusable(err error) bool { return errors.As(err, new(unusableError)) }

// unusableError wraps an error whose transaction cannot continue; see [Unusable].
type unusableError struct{ error }

func (u unusableError) Unwrap() error { return u.error }
