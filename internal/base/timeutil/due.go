package timeutil

import "time"

// DueMicros returns a due time in Unix microseconds, for comparison with a database's clock. It moves a time
// that has passed back by a millisecond, because SQLite's clock lags by up to that much.
func DueMicros(due time.Time) int64 {
	if !due.After(time.Now()) {
		due = due.Add(-time.Millisecond)
	}
	return due.UnixMicro()
}
