package pipeline

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// DefaultTries is the default number of handler runs per delivery, including the first run.
const DefaultTries = 3

// Problems collects configuration errors, so that they are reported together.
type Problems struct {
	Prefix string // precedes the text of each error
	Errors []error
}

// AddIf adds an error if failed is true.
func (p *Problems) AddIf(failed bool, format string, args ...any) {
	if failed {
		p.Errors = append(p.Errors, fmt.Errorf("%s%w", p.Prefix, fmt.Errorf(format, args...)))
	}
}

// Add adds err, unless it is nil.
func (p *Problems) Add(err error) { p.AddIf(err != nil, "%w", err) }

// CheckDuration rejects a negative duration.
func (p *Problems) CheckDuration(field string, d time.Duration) {
	p.AddIf(d < 0, "%s must not be negative, got %s; use 0 for the default", field, d)
}

// CheckTries checks the settings for immediate retries. name is the field that contains them.
func (p *Problems) CheckTries(name string, tries int, interval, maxInterval time.Duration) {
	p.AddIf(tries < 0, "%s.Tries must not be negative, got %d; use 0 for the default", name, tries)
	p.CheckDuration(name+".Interval", interval)
	p.CheckDuration(name+".MaxInterval", maxInterval)
}

// CheckBackoff checks a backoff schedule. name is the field that contains it, and delays are its Pauses. A maxAttempts of 0
// is unset, and fits any number of delays.
func (p *Problems) CheckBackoff(name string, delays []time.Duration, maxAttempts int) {
	for i, delay := range delays {
		p.AddIf(delay <= 0, "%s.Pauses[%d] must be positive, got %s", name, i, delay)
	}

	// No delay follows the last attempt, so maxAttempts attempts use only maxAttempts-1 delays.
	p.AddIf(maxAttempts > 0 && len(delays) >= maxAttempts,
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

// CheckIsolation checks the isolation level of a handler's transactions. A level that the driver rejects
// would otherwise look like an outage of the database.
func (p *Problems) CheckIsolation(name string, level sql.IsolationLevel, work *uow.UnitOfWork) {
	supported := []sql.IsolationLevel{
		sql.LevelDefault,
		sql.LevelReadCommitted,
		sql.LevelRepeatableRead,
		sql.LevelSerializable,
	}
	p.AddIf(!slices.Contains(supported, level),
		"%s must be sql.LevelReadCommitted, sql.LevelRepeatableRead or sql.LevelSerializable, got %s; use 0 for the default", name, level)

	// Stepwise means that a dialect sends a statement in several steps. Only the dialect of MySQL and MariaDB does
	// that, so it identifies those servers here.
	p.AddIf(level == sql.LevelRepeatableRead && backend.Of(work.Dialect()).Stepwise,
		"%s cannot be Repeatable Read on MySQL and MariaDB, because the inbox would not see a concurrent duplicate; use sql.LevelSerializable", name)
}
