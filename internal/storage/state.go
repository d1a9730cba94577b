package storage

import "time"

// UnclaimedState returns the state name that the console and the CLI show for an unfinished message
// without a lease: retrying, scheduled or pending.
func UnclaimedState(failed bool, due, now time.Time) string {
	switch {
	case failed:
		return "retrying"
	case due.After(now):
		return "scheduled"
	}
	return "pending"
}
