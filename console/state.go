package console

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
)

// This file derives the state that the console shows, such as "retrying", from a row's columns. It goes
// through [inbox.Finding], so that the console and the CLI use the same names.

// finding returns the facts that determine the state of a stored message, except for pauses and ordering keys.
func (r row) finding() inbox.Finding {
	return inbox.Finding{
		State:    msgstate.FromColumn(r.State),
		Seq:      r.Seq,
		Consumer: r.Consumer(),
		Topic:    r.Topic,
		Attempts: r.Attempts,
		At:       r.At,
		Now:      time.Now(),
	}
}

// ActionState returns the state that decides which actions apply to a stored message. Blocked and paused
// messages have the actions of pending messages.
//
// The state is "erased" for an erased message, unless it was also canceled.
func (d messageDetail) ActionState() string {
	if d.Erased && !d.Canceled() {
		return "erased"
	}
	return d.finding().StateName()
}

// headingState returns the state name for the heading of the message page. It prefers the message's entry in found, the
// result of the stores' Find, because only that entry knows whether the message is paused or blocked. The page
// also shows found, so the two must agree. An erased message keeps the name from ActionState.
func (d messageDetail) headingState(found []inbox.Finding) string {
	for _, f := range found {
		if f.Seq == d.Seq && f.Consumer == d.Consumer() && !d.Erased {
			return f.StateName()
		}
	}
	return d.ActionState()
}

// fillHolds sets Hold in the rows that are due but cannot start: "paused" if their consumer or topic is paused,
// and "blocked" if they wait for an earlier message with the same ordering key. The lists' queries report both as
// pending.
//
// The queries for pauses and ordering keys stay out of any transaction of the application, but can share the list's.
func (b *box) fillHolds(ctx context.Context, rows []row) error {
	found := make([]inbox.Finding, len(rows))
	for i, r := range rows {
		found[i] = r.finding()
	}

	err := b.stateReader.SetPausedAndBlocked(b.statements.DetachUnlessShared(ctx), found)
	for i, f := range found {
		if f.Blocked || f.Paused {
			rows[i].Hold = f.StateName()
		}
	}

	return err
}

// isRetrying reports whether an unclaimed message is retrying.
func (r row) isRetrying() bool { return r.finding().StateName() == "retrying" }

// hasExpiredLease reports whether the message is running under a lease that its process has not renewed in time.
func (r row) hasExpiredLease() bool { return r.State == "leased" && r.Until.Before(time.Now()) }

// due returns the due time of an unfinished message. It is zero for a failed message that only the
// broker holds.
func (r row) due() time.Time {
	// In a row from the table of failed deliveries, At is the time of the last failure, and Until is the due
	// time.
	if r.State == stateFailureRecord {
		return r.Until
	}
	return r.At
}
