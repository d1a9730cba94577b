package timeutil

import "time"

// DueMicros returns a due time in Unix microseconds, for comparison with a database's clock.
//
// SQLite's clock has a resolution of one millisecond, so it lags Go's by up to that much. A message that is
// rescheduled to now would then not be due yet for a claim that follows immediately. A time that has already passed
// is therefore moved back by a millisecond.
func DueMicros(due time.Time) int64 {
	if !due.After(time.Now()) {
		due = due.Add(-time.Millisecond)
	}
	return due.UnixMicro()
}
