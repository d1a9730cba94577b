// Package msgstate collects the facts from which [inbox.Finding.StateName] names a message's state.
// The stores, the CLI and the console share it.
package msgstate

import (
	"context"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// NeverFailedText is the text that stands in for the last error of a message that has never failed. GiveUp
// stores it, and the inbox lists it for a waiting message with an ordering key.
const NeverFailedText = "waits behind a failed message of its ordering key"

// FromColumn converts the state column of inbox_stored or outbox_messages to the public constant. The values that are
// not listed, such as "dead", are the same in both.
func FromColumn(stored string) inbox.State {
	switch stored {
	case "pending":
		return inbox.StateStaged
	case "leased":
		return inbox.StateRunning
	case "processed":
		return inbox.StateHandled
	case "forwarded":
		return inbox.StatePublished
	}

	return inbox.State(stored)
}

// A Reader finds out why due messages of the inbox or the outbox are not claimed.
type Reader struct {
	box        storage.Box
	statements *sqlrun.Runner
	pauses     *pauses.Table
}

// NewReader returns a Reader for box. It does not query the database.
func NewReader(work *uow.UnitOfWork, box storage.Box) *Reader {
	return &Reader{
		box:        box,
		statements: sqlrun.New(work, "state.sql"),
		pauses:     pauses.NewTable(work, box),
	}
}

// SetPausedAndBlocked sets Paused and Blocked in the pending elements of found. The state column cannot show either: a
// pause is a row in another table, and a message is blocked by another message with its ordering key.
//
// It runs two queries if any element is pending. A nil Reader does nothing.
func (r *Reader) SetPausedAndBlocked(ctx context.Context, found []inbox.Finding) error {
	var seqs []int64
	for _, f := range found {
		if isPending(f) {
			seqs = append(seqs, f.Seq)
		}
	}

	if r == nil || len(seqs) == 0 {
		return nil
	}

	// list_inbox_blocked and list_outbox_blocked return those of seqs that wait for another row with their ordering key.
	statement := "list_" + string(r.box) + "_blocked"
	blocked, err := sqlrun.Query(ctx, r.statements, statement, []any{sqlrun.JSON(seqs)}, sqlrun.Column[int64])
	if err != nil {
		return fmt.Errorf("read ordering keys: %w", err)
	}

	paused, err := r.pauses.Pauses(ctx)
	if err != nil {
		return fmt.Errorf("read pauses: %w", err)
	}

	SetPausedAndBlocked(found, paused, func(f inbox.Finding) bool { return slices.Contains(blocked, f.Seq) })
	return nil
}

// SetPausedAndBlocked is like [Reader.SetPausedAndBlocked], for a caller that knows the pauses and the blocked messages.
func SetPausedAndBlocked(found []inbox.Finding, paused []inbox.Pause, blocked func(inbox.Finding) bool) {
	for i, f := range found {
		if !isPending(f) {
			continue
		}

		found[i].Blocked = blocked(f)
		found[i].Paused = slices.ContainsFunc(paused, func(p inbox.Pause) bool {
			if p.Name == f.Consumer {
				return true
			}

			// An outbox message has no consumer. The name of its pause is a topic or a topic pattern.
			return f.Consumer == "" && storage.OnlyTopics(p.Name).Selects(f.Topic)
		})
	}
}

// isPending reports whether the message of f waits for its first attempt, and is not scheduled for later, paused or
// blocked.
func isPending(f inbox.Finding) bool { return f.StateName() == "pending" }
