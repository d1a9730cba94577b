package outboxstore

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Lookup identifies a message for [Store.Find], by message ID or by tenant and idempotency key.
type Lookup = inbox.Lookup

// Find returns the state of a message in the outbox, with one finding for each topic that the
// message was appended to. The original versions of an edited message are additional findings. The
// result is empty if the message was never appended or its rows have been deleted.
//
// A lookup by idempotency key finds the first message that was appended with that key, because
// duplicates are not stored.
func (s *Store) Find(ctx context.Context, l Lookup) (found []inbox.Finding, err error) {
	if err := errors.Join(l.Validate(), s.Validate()); err != nil {
		return nil, err
	}
	return s.operator.find(ctx, l)
}

// find reads the matching rows, and then adds why an unfinished row is waiting.
func (o *sqlOperator) find(ctx context.Context, l Lookup) (found []inbox.Finding, err error) {
	// Stay out of the application's transaction, so that a failed query cannot abort it. Unlike uow.Detach, this call
	// keeps a read-only transaction that the library has begun for several queries; see [sqlrun.Runner.InSharedReadTx].
	ctx = o.db.DetachUnlessShared(ctx)

	found, err = o.findRows(ctx, l)
	if err != nil {
		return nil, err
	}

	if err := o.states.SetPausedAndBlocked(ctx, found); err != nil {
		return nil, wrap("find", err)
	}

	return found, nil
}

// findRows returns the matching rows. Unlike find, it uses the transaction of ctx if there is one. Erase also calls it,
// to look up rows by message ID.
func (o *sqlOperator) findRows(ctx context.Context, l Lookup) (found []inbox.Finding, err error) {
	// In these names, "staged" means an outbox row in any state.
	statement := "find_outbox_rows_by_id"
	args := []any{l.MessageID}
	if l.MessageID == "" {
		statement = "find_outbox_row_by_key"
		args = []any{l.Tenant, l.IdempotencyKey}
	}

	find := func(ctx context.Context) (err error) {
		found, err = sqlrun.All(ctx, o.db, statement, args, scanFinding)
		return err
	}

	// The query needs the planner settings that disable table scans. A transaction of [sqlrun.Runner.InSharedReadTx]
	// already has them. Otherwise Do uses the transaction of ctx, or begins one. That transaction may be the
	// application's, so the settings are restored after the query.
	if o.db.HasSharedReadTx(ctx) {
		err = find(ctx)
	} else {
		err = o.db.Work().Do(ctx, o.db.WithoutScansThenRestore(find), uow.ReadOnly(), uow.Retry(sqlrun.MaxTxRetries))
	}
	if err != nil {
		return nil, wrap("find", err)
	}

	return found, nil
}

// scanFinding reads a row of find_outbox_rows_by_id or find_outbox_row_by_key, which return the same columns. The last
// five are the row's due time, its finish time, the expiry of its lease, the database's current time, and whether the
// row is erased.
func scanFinding(scan sqlrun.Scan) (f inbox.Finding, err error) {
	var state string
	var due, finished, until, now storage.Time
	err = scan(
		&f.Topic, &f.MessageID, &state, &f.Seq, &f.Tenant, &f.IdempotencyKey,
		&f.Attempts, &f.LastError, &due, &finished, &until, &now, &f.Erased,
	)

	f.State, f.At = findingState(State(state), due.UTC(), finished.UTC())
	f.Until = until.UTC()
	f.Now = now.UTC()
	return decodeIfEditOriginal(f, due.UTC()), err
}

// decodeIfEditOriginal converts f to an edited finding if f describes the original of an edited message. Otherwise it
// returns f unchanged.
//
// Edit stores the original as a published row. That row has a suffix on its topic, the editor's name before its last
// error, and the time of the edit as its due time. decodeIfEditOriginal moves those values to their proper fields.
func decodeIfEditOriginal(f inbox.Finding, due time.Time) inbox.Finding {
	topic, by, text, isOriginal := rowformat.ParseOriginal(f.Topic, f.LastError)
	if !isOriginal || f.State != inbox.StatePublished {
		return f
	}

	f.State = inbox.StateEdited
	f.Topic = topic
	f.By = by
	f.LastError = text
	f.At = due
	return f
}

// findingState converts a row's state to the state that Find reports. It also returns the time that
// Find reports: the finish time for finished rows, and the due time otherwise.
func findingState(state State, due, finished time.Time) (inbox.State, time.Time) {
	switch state {
	case Pending:
		return inbox.StateStaged, due
	case Leased:
		return inbox.StatePublishing, due
	case Forwarded:
		return inbox.StatePublished, finished
	case stateCanceled:
		return inbox.StateCanceled, finished
	case Dead:
		return inbox.StateDead, finished
	}

	return inbox.State(state), due
}
