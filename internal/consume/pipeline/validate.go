package pipeline

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// DefaultTries is the default number of handler runs per delivery, including the first run.
const DefaultTries = 3

// UnwrapRemedy is the remedy in warnings about a store whose optional methods are hidden by a
// wrapper.
const UnwrapRemedy = "If the store wraps an inboxstore store and does not change keys or payloads, add an Unwrap method that returns the wrapped store"

// Problems collects configuration errors, so that they are reported together.
type Problems struct {
	Prefix string // precedes the text of each error
	Errors []error
}

// Check adds an error if failed is true.
func (p *Problems) Check(failed bool, format string, args ...any) {
	if failed {
		p.Errors = append(p.Errors, fmt.Errorf("%s%w", p.Prefix, fmt.Errorf(format, args...)))
	}
}

// Add adds err, unless it is nil.
func (p *Problems) Add(err error) { p.Check(err != nil, "%w", err) }

// Duration rejects a negative duration.
func (p *Problems) Duration(field string, d time.Duration) {
	p.Check(d < 0, "%s must not be negative, got %s; use 0 for the default", field, d)
}

// Tries checks the settings for immediate retries. name is the field that contains them.
func (p *Problems) Tries(name string, tries int, interval, maxInterval time.Duration) {
	p.Check(tries < 0, "%s.Tries must not be negative, got %d; use 0 for the default", name, tries)
	p.Duration(name+".Interval", interval)
	p.Duration(name+".MaxInterval", maxInterval)
}

// Backoff checks a backoff schedule. name is the field that contains it, and delays are its Pauses. A maxAttempts of 0
// is unset, and fits any number of delays.
func (p *Problems) Backoff(name string, delays []time.Duration, maxAttempts int) {
	for i, delay := range delays {
		p.Check(delay <= 0, "%s.Pauses[%d] must be positive, got %s", name, i, delay)
	}

	// No delay follows the last attempt, so maxAttempts attempts use only maxAttempts-1 delays.
	p.Check(maxAttempts > 0 && len(delays) >= maxAttempts,
		"%s.MaxAttempts is %d, so only the first %d of the %d Pauses would be used; leave MaxAttempts unset or shorten Pauses",
		name, maxAttempts, maxAttempts-1, len(delays))
}

// JoinDistinct joins errors and omits repeated texts. Repeats occur because every store reports the
// errors of the unit of work that the stores share.
func JoinDistinct(errs ...error) error {
	seen := map[string]bool{}
	var distinct []error
	for _, err := range errs {
		if err != nil && !seen[err.Error()] {
			seen[err.Error()] = true
			distinct = append(distinct, err)
		}
	}

	return errors.Join(distinct...)
}

// Isolation checks the isolation level of a handler's transactions. A level that the driver rejects
// would otherwise look like an outage of the database.
func (p *Problems) Isolation(name string, level sql.IsolationLevel, work *uow.UnitOfWork) {
	supported := []sql.IsolationLevel{
		sql.LevelDefault,
		sql.LevelReadCommitted,
		sql.LevelRepeatableRead,
		sql.LevelSerializable,
	}
	p.Check(!slices.Contains(supported, level),
		"%s must be sql.LevelReadCommitted, sql.LevelRepeatableRead or sql.LevelSerializable, got %s; use 0 for the default", name, level)

	// Stepwise means that a dialect sends a statement in several steps. Only the dialect of MySQL and MariaDB does
	// that, so it identifies those servers here.
	p.Check(level == sql.LevelRepeatableRead && work.Dialect().Stepwise(),
		"%s cannot be Repeatable Read on MySQL and MariaDB, because the inbox would not see a concurrent duplicate; use sql.LevelSerializable", name)
}
