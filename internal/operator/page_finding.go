package operator

import (
	"cmp"
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// This file describes a stored inbox row as Find describes its message, so that a list or the details of a message
// cannot contradict a lookup by ID.

// Finding returns the state of the inbox message with the number seq, or [ErrNotFound].
func (b *Box) Finding(ctx context.Context, seq int64) (inbox.Finding, error) {
	rows, err := readStored(ctx, b.stateStatements(), []int64{seq})
	if err != nil {
		return inbox.Finding{}, err
	}
	if len(rows) == 0 {
		return inbox.Finding{}, ErrNotFound
	}

	return b.currentFinding(ctx, rows[0])
}

// currentFinding returns the result of Find for a stored row, with the row's number and topic. The row can be
// outdated: after the inbox has stored a message, the broker can deliver it again, and that delivery can be running
// or have processed it. The result then has that delivery's state.
func (b *Box) currentFinding(ctx context.Context, row inbox.Finding) (inbox.Finding, error) {
	lookup := inbox.Lookup{Consumer: row.Consumer, MessageID: row.MessageID}
	if lookup.Validate() != nil {
		return row, nil //nolint:nilerr // a row with an invalid ID cannot be looked up
	}

	found, err := b.Find(ctx, lookup)
	if err != nil {
		return inbox.Finding{}, err
	}

	// The original version of an edited message is only a record. It shares the message's ID, but not its state.
	found = slices.DeleteFunc(found, func(f inbox.Finding) bool {
		involvesOriginal := f.State == inbox.StateEdited || row.State == inbox.StateEdited
		return involvesOriginal && f.Seq != row.Seq
	})
	if len(found) == 0 { // the row has just been deleted
		return row, nil
	}

	// The first finding applies unless the row has its own. Find omits a row if another one describes the message
	// better.
	current := found[0]
	if own := slices.IndexFunc(found, func(f inbox.Finding) bool { return f.Seq == row.Seq }); own > 0 {
		displaced, err := b.states.Displaced(ctx, []int64{row.Seq})
		if err != nil {
			return inbox.Finding{}, err
		}

		// A finding without a number describes a delivery from the broker, whose state replaces that of the stored
		// row. If the row is displaced, however, that delivery is of a different message.
		if current.Seq != 0 || displaced[row.Seq] {
			current = found[own]
		}
	}

	current.Seq = row.Seq
	current.Topic = row.Topic
	current.Tenant = cmp.Or(current.Tenant, row.Tenant)
	return current, nil
}

// stateStatements returns the statements that read the inbox's rows in any state.
func (b *Box) stateStatements() *sqlrun.Runner { return sqlrun.New(b.work, "state.sql") }

// readStored returns those of the inbox's rows seqs that exist, in ascending order.
func readStored(ctx context.Context, statements *sqlrun.Runner, seqs []int64) ([]inbox.Finding, error) {
	return sqlrun.Query(ctx, statements, "list_inbox_by_number", []any{sqlrun.JSON(seqs)}, scanStored)
}

// scanStored converts a row of list_inbox_page or list_inbox_by_number. The state is only what the row itself shows. At
// becomes the row's due time, and Now the database's time; comparing them tells a scheduled row from a due one.
func scanStored(scan sqlrun.Scan) (f inbox.Finding, err error) {
	var state string
	var due, now storage.Time
	err = scan(&f.Seq, &f.Consumer, &f.Topic, &f.MessageID, &state, &f.Attempts, &f.LastError, &due, &now, &f.Tenant)

	f.State = msgstate.FromColumn(state)

	// The column holds the name of a queue, which for a retry queue is the consumer followed by a suffix.
	f.Consumer = rowformat.Consumer(f.Consumer)
	f.At = due.UTC()
	f.Now = now.UTC()

	// The original version of an edited message is a processed row whose consumer has a suffix.
	owner, _, _, isOriginal := rowformat.ParseOriginal(f.Consumer, f.LastError)
	if isOriginal && f.State == inbox.StateHandled {
		f.State = inbox.StateEdited
		f.Consumer = owner
	}

	return f, err
}
