package console

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// Standing returns the state name of a stored message. A failed message that is due is reported as
// retrying, although the pending list shows it too.
func (d detail) Standing() string {
	switch {
	case d.Canceled:
		return "canceled"
	case d.Erased:
		return "erased"
	}
	switch d.State {
	case "accepted", "pending":
		now := time.Now()
		return storage.UnclaimedState(d.failed(d.At.After(now)), d.At, now)
	case "leased":
		return "running"
	case "forwarded":
		return "published"
	}
	return d.State
}

// failed reports whether an unclaimed message is retrying, as opposed to pending or scheduled.
// later means that its due time is in the future. A message is retrying if:
//
//   - it has a failed attempt, or
//   - later is true and the inbox stored it from a broker. Such messages cannot be scheduled, so
//     the delay must be a backoff.
func (r row) failed(later bool) bool {
	return r.Attempts > 0 || later && rowformat.IsRetryQueue(r.Queue)
}

// due returns the due time of an unfinished message. It is zero for a failed message that only the
// broker holds.
func (r row) due() time.Time {
	if r.State == failureRecord {
		return r.Until
	}
	return r.At
}

// stateOf returns the state name that the console displays for a result of Store.Find.
func stateOf(f inbox.Finding) string {
	switch f.State {
	case inbox.StateAccepted, inbox.StateStaged, inbox.StateWaiting:
		return storage.UnclaimedState(f.Attempts > 0 || f.State == inbox.StateWaiting && f.At.After(f.Now), f.At, f.Now)
	case inbox.StateFailing:
		return "retrying"
	case inbox.StatePublishing:
		return "running"
	case inbox.StateHandled:
		return "processed"
	default:
		return string(f.State)
	}
}
