package operator

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/msgrow"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file reads messages by number, and works out the state that users see. The state column is not enough. The due
// time, pauses and ordering keys decide whether an unclaimed row is scheduled, paused or blocked. The broker can also
// redeliver a stored inbox message, and that delivery's state then takes precedence.

// ErrNotFound reports that no message has the given number.
var ErrNotFound = errors.New("message not found")

// A Message is a stored message with the columns that lists omit.
type Message struct {
	Row
	msgrow.Details
}

// Read returns the message with the number seq in any state, or [ErrNotFound]. It runs one query, so the result has
// only what the message's own row shows; see [Box.Status].
func (b *Box) Read(ctx context.Context, seq int64, withPayload bool) (m Message, err error) {
	err = b.QueryEach(ctx, "read_"+b.name+"_message", []any{seq, withPayload}, func(scan func(...any) error) (err error) {
		m.Row.Row, m.Details, err = msgrow.ScanDetails(scan)
		return err
	})
	if err != nil {
		return Message{}, err
	}
	if !m.Exists() {
		return Message{}, ErrNotFound
	}

	// The name of the lease owner ends in ClaimedSuffix from the claim until the start of the delivery is recorded.
	m.onlyClaimed = m.inInbox() && strings.HasSuffix(m.Owner, rowformat.ClaimedSuffix)
	m.metadata = m.Metadata
	return m, nil
}

// Status returns the row with the number seq, and everything that [Row.StateName], [Row.Risks] and [Order.AppliesTo]
// need. A missing message is not an error; see [Row.Exists].
func (b *Box) Status(ctx context.Context, seq int64) (Row, error) {
	rows, err := b.statuses(ctx, []int64{seq})
	if err != nil {
		return Row{Seq: seq}, err
	}

	err = b.markOutcomes(ctx, rows)
	return rows[0], err
}

// statuses returns the [Box.Status] of each number, in the same order, without Compensated and Succeeded.
func (b *Box) statuses(ctx context.Context, seqs []int64) ([]Row, error) {
	rows, err := b.readRows(ctx, seqs)
	if err != nil {
		return nil, err
	}

	if b.outbox != nil {
		return rows, b.completeOutboxRows(ctx, rows)
	}

	for i := range rows {
		if err := b.completeInboxRow(ctx, &rows[i]); err != nil {
			return nil, err
		}
	}

	return rows, nil
}

// readRows returns a row for each number, in the same order, and marks those that are displaced. As in the lists, At is
// the time of death of a dead message.
func (b *Box) readRows(ctx context.Context, seqs []int64) ([]Row, error) {
	if len(seqs) == 0 {
		return nil, nil
	}

	rows := make([]Row, len(seqs))
	err := b.statements.InSharedReadTx(ctx, func(ctx context.Context) error {
		for i, seq := range seqs {
			const withPayload = false
			m, err := b.Read(ctx, seq, withPayload)
			if err != nil && !errors.Is(err, ErrNotFound) {
				return err
			}

			m.Seq = seq
			if m.State == "dead" {
				m.At = m.FinishedAt
			}
			rows[i] = m.Row
		}

		return b.MarkDisplaced(ctx, rows)
	})
	return rows, err
}

// completeOutboxRows adds the database's time and the holds to rows. Only an unclaimed row depends on either.
func (b *Box) completeOutboxRows(ctx context.Context, rows []Row) error {
	if !slices.ContainsFunc(rows, Row.isUnclaimed) {
		return nil
	}

	now, err := b.Now(ctx)
	if err != nil {
		return err
	}

	for i := range rows {
		rows[i].Now = now
	}
	return b.MarkHolds(ctx, rows)
}

// completeInboxRow adds what the store's Find knows about a row: the database's time, a hold, and a redelivery.
func (b *Box) completeInboxRow(ctx context.Context, r *Row) error {
	// An original is only a record, which no delivery changes.
	if !r.Exists() || r.IsOriginal() {
		return nil
	}

	current, err := b.currentFinding(uow.Detach(ctx), r.finding())
	if err != nil {
		return err
	}
	r.Now = current.Now

	switch name := current.StateName(); {
	case name == r.StoredStateName():
		// The row shows the state of its message.
	case current.Blocked || current.Paused:
		r.Hold = name
	default:
		r.Redelivery = name
	}

	return nil
}

// Find looks up a message ID. The store's Find also returns the "reused-" rows of payloads that arrived with that ID. A
// caller could mistake such a dead row for the message itself, so it is omitted, unless the lookup names its own ID.
func (b *Box) Find(ctx context.Context, l inbox.Lookup) ([]inbox.Finding, error) {
	found, err := b.store.Find(uow.Detach(ctx), l)
	found = slices.DeleteFunc(found, func(f inbox.Finding) bool {
		return f.MessageID != l.MessageID && rowformat.IsReused(f.MessageID)
	})
	return found, err
}

// MarkDisplaced sets Displaced in the dead and retrying inbox rows whose ID a different message has taken.
func (b *Box) MarkDisplaced(ctx context.Context, rows []Row) error {
	var seqs []int64
	for _, r := range rows {
		// A failure record does not show which queue its stored message is in.
		mayBeInRetryQueue := rowformat.IsRetryQueue(r.Queue) || r.State == stateFailureRecord
		if r.inInbox() && r.Seq != 0 && (r.State == "dead" || mayBeInRetryQueue) {
			seqs = append(seqs, r.Seq)
		}
	}

	displaced, err := b.states.Displaced(b.statements.DetachUnlessShared(ctx), seqs)
	for i, r := range rows {
		rows[i].Displaced = displaced[r.Seq]
	}
	return err
}

// MarkHolds sets Hold in the rows that are due but cannot start: "paused" if their consumer or topic is paused,
// and "blocked" if they wait for an earlier message with the same ordering key. The lists' queries report both as
// pending.
//
// The queries stay out of any transaction of the application, but can share the list's.
func (b *Box) MarkHolds(ctx context.Context, rows []Row) error {
	found := make([]inbox.Finding, len(rows))
	for i, r := range rows {
		found[i] = r.finding()
	}

	err := b.states.SetPausedAndBlocked(b.statements.DetachUnlessShared(ctx), found)
	for i, f := range found {
		if f.Blocked || f.Paused {
			rows[i].Hold = f.StateName()
		}
	}

	return err
}
