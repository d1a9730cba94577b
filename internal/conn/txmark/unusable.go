package txmark

import (
	"errors"
	"regexp"
)

// FailedCommit matches the errors that lib/pq and pgx return for a commit after a failed statement.
var FailedCommit = regexp.MustCompile(`(?i)operation in a failed transaction|commit unexpectedly resulted in rollback`)

// Unusable marks err as the result of an earlier call that has left the transaction unable to continue.
// The text of err does not change.
func Unusable(err error) error { return unusable{err} }

// IsUnusable reports whether err contains a result of [Unusable].
func IsUnusable(err error) bool { return errors.As(err, new(unusable)) }

type unusable struct{ error }

func (u unusable) Unwrap() error { return u.error }
