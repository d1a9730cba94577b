package messages

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgrow"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file works out the state that users see for a row with a message number (seq). The row's state column is not
// enough. The due time, pauses and ordering keys decide whether an unclaimed row is scheduled, paused or blocked. The
// broker can also redeliver a stored inbox message, and that delivery's state then takes precedence.

// State names in text output. JSON output uses different names for some of these states.
const (
	statePending   = "pending"
	stateBlocked   = "blocked"
	statePaused    = "paused"
	stateScheduled = "scheduled"
	stateRunning   = "running"
	stateRetrying  = "retrying"
	stateDead      = "dead"
	stateProcessed = "processed"
	statePublished = "published"
	stateCanceled  = "canceled"
	stateEdited    = "edited" // the original version of an edited message
)

// stateAny is the value of --state that lists all stored messages.
const stateAny = "any"

// rowStatus is the state of a numbered row, with the facts that decide which commands can change it.
type rowStatus struct {
	seq      int64
	state    string // empty if the row does not exist
	consumer string // inbox only
	// storedAsDead reports whether the row is stored as dead. state can still be "running" or "processed",
	// if the broker redelivered the message after it died.
	storedAsDead bool
	// canRetryNow reports whether the row has a future due time that a retry command can set to now.
	canRetryNow bool
	// isWaiting reports whether Store.ListWaiting has the row: it is an unfinished inbox message that has a stored
	// error, as after a failure or a replay, or that came from a broker.
	isWaiting bool
	// leaseExpired reports whether the row is a running inbox message whose lease has expired. It is set only for a row
	// that was read by its number.
	leaseExpired bool
	// hasFailedAttempt reports whether the row has a failed attempt since it was stored, replayed or requeued.
	hasFailedAttempt bool
	erased           bool
	// reused reports whether the row is an inbox row whose ID starts with "reused-", or a dead one whose ID a
	// different message has taken. Such a row holds a payload that arrived with the ID of another message.
	reused bool
}

// isDueWithoutFailure reports whether a message in this state is unclaimed, is due, and has not failed.
func isDueWithoutFailure(state string) bool {
	return state == statePending || state == stateBlocked || state == statePaused
}

// describe returns a sentence without a period, such as "Message 2 is scheduled, not dead", where
// wanted is "dead".
//
// wanted is the state that a command requires. If the row has that state, the caller has rejected it because its
// data was erased.
func (s rowStatus) describe(wanted string) string {
	switch s.state {
	case "":
		return fmt.Sprintf("Message %d was not found", s.seq)
	case wanted:
		if s.erased {
			return fmt.Sprintf("Message %d is %s, but its data was erased", s.seq, s.state)
		}
	case stateEdited:
		return fmt.Sprintf("Message %d is the original version of an edited message, not %s", s.seq, wanted)
	}

	return fmt.Sprintf("Message %d is %s, not %s", s.seq, s.state, wanted)
}

// outboxRow is an outbox row with its status.
type outboxRow struct {
	outboxstore.Row
	status rowStatus
}

// withOutboxStatus returns each row with its status, in the same order. It queries the database for its time, and for
// blocked and paused rows.
//
// It converts the rows to inbox.Finding, because that type has the rules that name a state. A finding's Attempts
// counts failures, which for the outbox are the broker's rejections.
func withOutboxStatus(ctx context.Context, db *database.DB, rows ...outboxstore.Row) ([]outboxRow, error) {
	now := outboxTime(ctx, db, rows...)
	found := mapSlice(rows, func(row outboxstore.Row) inbox.Finding {
		f := inbox.Finding{
			State:    msgstate.FromColumn(string(row.State)),
			Seq:      row.Seq,
			Topic:    row.Envelope.Topic,
			Attempts: row.Rejections,
			At:       row.Envelope.DueAt,
			Now:      now,
		}
		if row.Canceled && row.State == outboxstore.Forwarded {
			f.State = inbox.StateCanceled
		}
		return f
	})

	if err := msgstate.NewReader(db.UnitOfWork, storage.Outbox).SetPausedAndBlocked(ctx, found); err != nil {
		return nil, err
	}

	result := make([]outboxRow, len(rows))
	for i, row := range rows {
		status := rowStatus{
			seq:              row.Seq,
			state:            found[i].StateName(),
			storedAsDead:     row.State == outboxstore.Dead,
			hasFailedAttempt: row.Rejections > 0,
			erased:           row.Erased,
			canRetryNow:      row.State == outboxstore.Pending && row.Envelope.DueAt.After(now),
		}
		result[i] = outboxRow{Row: row, status: status}
	}

	return result, nil
}

// waitingStatuses returns the status of each row from Store.ListWaiting, in the same order. It works like
// withOutboxStatus.
func waitingStatuses(ctx context.Context, db *database.DB, rows []inboxstore.WaitingRow) ([]rowStatus, error) {
	now := waitingTime(ctx, db, rows...)
	found := mapSlice(rows, func(row inboxstore.WaitingRow) inbox.Finding {
		return inbox.Finding{
			State:    inbox.StateWaiting,
			Seq:      row.Seq,
			Consumer: row.Consumer,
			Attempts: row.Attempts,
			At:       row.Envelope.DueAt,
			Now:      now,
		}
	})

	if err := msgstate.NewReader(db.UnitOfWork, storage.Inbox).SetPausedAndBlocked(ctx, found); err != nil {
		return nil, err
	}

	return mapSlice(found, func(f inbox.Finding) rowStatus {
		return rowStatus{
			seq:              f.Seq,
			consumer:         f.Consumer,
			state:            f.StateName(),
			canRetryNow:      f.At.After(now),
			isWaiting:        true,
			hasFailedAttempt: f.Attempts > 0,
		}
	}), nil
}

// databaseTime returns the database's current time, by looking up the message ID id with find, a store's Find method.
// If the lookup fails or finds nothing, it returns the local time.
//
// Forwarders and subscribers decide by the database's clock whether a row is due, and this machine's clock may
// differ. Every finding carries the database's time, so id can be that of any existing message.
func databaseTime(
	ctx context.Context,
	find func(context.Context, inbox.Lookup) ([]inbox.Finding, error),
	id string,
) time.Time {
	if found, err := find(ctx, inbox.Lookup{MessageID: id}); err == nil && len(found) > 0 {
		return found[0].Now
	}
	return time.Now()
}

// outboxTime returns the current time, for deciding whether rows are due. Only the state of an unclaimed row depends
// on the time, so without such a row it saves the query and uses the local clock. A row that could not be decoded
// has no Message, and thus no ID for databaseTime.
func outboxTime(ctx context.Context, db *database.DB, rows ...outboxstore.Row) time.Time {
	for _, row := range rows {
		if row.State == outboxstore.Pending && row.Envelope.Message != nil {
			return databaseTime(ctx, db.Outbox.Find, row.Envelope.Message.UUID)
		}
	}
	return time.Now()
}

// waitingTime returns the current time by the database's clock, for deciding whether rows are due.
func waitingTime(ctx context.Context, db *database.DB, rows ...inboxstore.WaitingRow) time.Time {
	if len(rows) == 0 {
		return time.Now()
	}
	return databaseTime(ctx, db.Inbox.Find, rows[0].Envelope.Message.UUID)
}

// readOutboxStatus returns the status of outbox message number seq. Its state is empty if there is no such row.
func readOutboxStatus(ctx context.Context, db *database.DB, seq int64) (rowStatus, error) {
	// Store.Read would load the payload, so List is used. If row seq does not exist, List returns a later row or none.
	rows, err := db.Outbox.List(ctx, outboxstore.Filter{After: seq - 1, Limit: 1})
	if err != nil {
		return rowStatus{seq: seq}, err
	}
	if len(rows) == 0 || rows[0].Seq != seq {
		return rowStatus{seq: seq}, nil
	}

	withStatus, err := withOutboxStatus(ctx, db, rows...)
	if err != nil {
		return rowStatus{seq: seq}, err
	}

	return withStatus[0].status, nil
}

// readInboxStatus returns the status of inbox message number seq. Its state is empty if there is no such row.
func readInboxStatus(ctx context.Context, db *database.DB, seq int64) (rowStatus, error) {
	s := rowStatus{seq: seq}
	row, err := readStoredRow(ctx, db, seq)
	if err != nil {
		return s, err
	}
	if row.State == "" {
		return s, nil
	}

	// row.Queue is the consumer column. It has a suffix in the retry queue, and in the original of an edited message.
	s.consumer = rowformat.Consumer(row.Queue)
	s.reused = rowformat.IsReused(row.MessageID)
	s.erased = row.Erased

	if row.Canceled() {
		s.state = stateCanceled
		return s, nil
	}

	// The original versions of edited messages are also stored as processed.
	if row.State == "processed" {
		s.state = stateProcessed
		if _, original := rowformat.OriginalOwner(row.Queue); original {
			s.state = stateEdited
		}
		return s, nil
	}

	// Find adds what the row does not show: the database's time, a block or pause, and a redelivery.
	var found []inbox.Finding
	lookup := inbox.Lookup{MessageID: row.MessageID, Consumer: rowformat.Consumer(row.Queue)}
	if lookup.Validate() == nil { // a row with an invalid ID cannot be looked up
		found, err = findWithoutReused(ctx, db.Inbox, lookup)
		if err != nil {
			return s, err
		}
	}

	// The other findings of a displaced row belong to the message that has taken its ID.
	displaced, err := displacedAmong(ctx, db, seq)
	if err != nil {
		return s, err
	}
	if displaced[seq] {
		s.reused = true
		found = slices.DeleteFunc(found, func(f inbox.Finding) bool { return f.Seq != seq })
	}

	now := time.Now()
	if len(found) > 0 {
		now = found[0].Now
	}

	// Unlike s.hasFailedAttempt, failedBefore also covers a row that has an error but no counted attempt. The retry
	// queue holds the stored messages that came from a broker, which count as waiting even if they have never failed.
	// An unclaimed row is stored as "accepted", and row.At is its due time.
	failedBefore := row.Attempts > 0 || row.LastError != ""
	s.isWaiting = row.State != "dead" && (failedBefore || rowformat.IsRetryQueue(row.Queue))
	s.leaseExpired = row.State == "leased" && row.Until.Before(now)
	s.storedAsDead = row.State == "dead"
	s.hasFailedAttempt = row.Attempts > 0
	s.canRetryNow = row.State == "accepted" && failedBefore && row.At.After(now)

	s.state = inbox.Finding{State: msgstate.FromColumn(row.State), Attempts: row.Attempts, At: row.At, Now: now}.StateName()

	// A finding without a number describes a delivery from the broker. If that delivery is running or has processed
	// the message, its state replaces that of the stored row.
	for _, f := range found {
		isBrokerDelivery := f.Seq == 0
		switch {
		case f.State == inbox.StateHandled && isBrokerDelivery:
			s.state = stateProcessed
			s.isWaiting = false
			s.leaseExpired = false
		case f.State == inbox.StateRunning:
			s.state = stateRunning
		case f.Seq == seq && s.state == statePending: // Find knows whether it is blocked or paused
			s.state = f.StateName()
		}
	}

	return s, nil
}

// readStoredRow reads inbox message number seq without its payload, or returns the zero value if there is none. It
// uses inbox_row, a query of the console, because the store's API cannot read messages in every state by number.
func readStoredRow(ctx context.Context, db *database.DB, seq int64) (row msgrow.Row, err error) {
	statements := sqlrun.New(db.UnitOfWork, "console.sql")
	err = db.UnitOfWork.Do(ctx, func(ctx context.Context) error {
		const withPayload = false
		return statements.Each(ctx, "inbox_row", []any{seq, withPayload}, func(scan sqlrun.Scan) (err error) {
			row, _, err = msgrow.ScanDetails(scan)
			return err
		})
	}, uow.ReadOnly())
	return row, err
}
