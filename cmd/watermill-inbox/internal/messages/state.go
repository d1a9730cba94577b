package messages

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// State names in text output. JSON output uses different names for some of these states.
const (
	statePending   = "pending"
	stateScheduled = "scheduled"
	stateRunning   = "running"
	stateRetrying  = "retrying"
	stateDead      = "dead"
	stateProcessed = "processed"
	statePublished = "published"
	stateCanceled  = "canceled"
	stateEdited    = "edited" // the original version of an edited message
)

// rowStatus is the state of a numbered row, with the facts that decide which commands can change it.
type rowStatus struct {
	seq   int64
	state string // empty if the row does not exist
	// dead reports whether the row is stored as dead. state can still be "running" or "processed",
	// if the broker redelivered the message after it died.
	dead bool
	// delayed reports whether the row has a future due time that a retry command can set to now.
	delayed bool
	// waiting reports whether the row is an unfinished inbox message that has failed, or that came
	// from a broker and was replayed or is blocked by its ordering key. "inbox give-up" applies to
	// these rows.
	waiting bool
	// blocked reports whether the row has never failed, and is stored only because of an earlier
	// message with the same ordering key.
	blocked bool
	erased  bool
}

// blockedError is the last error that the store reports for a blocked message.
const blockedError = "waits behind a failed message of its ordering key"

// describe returns a sentence without a period, such as "Message 2 is scheduled, not dead", where
// wanted is "dead".
func (s rowStatus) describe(wanted string) string {
	switch s.state {
	case "":
		return fmt.Sprintf("Message %d was not found", s.seq)
	case stateEdited:
		return fmt.Sprintf("Message %d is the original version of an edited message, not %s", s.seq, wanted)
	}
	return fmt.Sprintf("Message %d is %s, not %s", s.seq, s.state, wanted)
}

// outboxState names the state of an outbox row.
func outboxState(row outboxstore.Row, now time.Time) string {
	switch row.State {
	case outboxstore.Pending:
		return storage.UnclaimedState(row.Rejections > 0, row.Envelope.DueAt, now)
	case outboxstore.Leased:
		return stateRunning
	case outboxstore.Forwarded:
		if row.Canceled {
			return stateCanceled
		}
		return statePublished
	}
	return string(row.State)
}

func outboxStatus(row outboxstore.Row, now time.Time) rowStatus {
	return rowStatus{
		seq: row.Seq, state: outboxState(row, now), dead: row.State == outboxstore.Dead, erased: row.Erased,
		delayed: row.State == outboxstore.Pending && row.Envelope.DueAt.After(now),
	}
}

func waitingStatus(row inboxstore.WaitingRow, now time.Time) rowStatus {
	due := row.Envelope.DueAt
	return rowStatus{
		seq: row.Seq, state: storage.UnclaimedState(row.Attempts > 0, due, now), delayed: due.After(now), waiting: true,
		blocked: row.Attempts == 0 && row.LastError == blockedError,
	}
}

// databaseTime returns the database's current time, which find reports when it looks up the message
// in e. It falls back to the local time.
func databaseTime(ctx context.Context, find func(context.Context, inbox.Lookup) ([]inbox.Finding, error), e outboxstore.Envelope) time.Time {
	if e.Message != nil {
		if found, err := find(ctx, inbox.Lookup{MessageID: e.Message.UUID}); err == nil && len(found) > 0 {
			return found[0].Now
		}
	}
	return time.Now()
}

// outboxTime returns the current time, for deciding whether rows are due. It reads the database's
// clock only if a row is unclaimed.
func outboxTime(ctx context.Context, db *database.DB, rows ...outboxstore.Row) time.Time {
	for _, row := range rows {
		if row.State == outboxstore.Pending {
			return databaseTime(ctx, db.Outbox.Find, row.Envelope)
		}
	}
	return time.Now()
}

// waitingTime returns the current time by the database's clock, for deciding whether rows are due.
func waitingTime(ctx context.Context, db *database.DB, rows ...inboxstore.WaitingRow) time.Time {
	if len(rows) == 0 {
		return time.Now()
	}
	return databaseTime(ctx, db.Inbox.Find, rows[0].Envelope)
}

func readOutboxStatus(ctx context.Context, db *database.DB, seq int64) (rowStatus, error) {
	rows, err := db.Outbox.List(ctx, outboxstore.Filter{After: seq - 1, Limit: 1}) // Read would load the payload
	if err != nil || len(rows) == 0 || rows[0].Seq != seq {
		return rowStatus{seq: seq}, err
	}
	return outboxStatus(rows[0], outboxTime(ctx, db, rows...)), nil
}

func readInboxStatus(ctx context.Context, db *database.DB, seq int64) (rowStatus, error) {
	s := rowStatus{seq: seq}
	row, err := readStoredRow(ctx, db, seq)
	if err != nil || row.state == "" {
		return s, err
	}
	if row.state == "processed" {
		s.state = stateProcessed
		if _, original := rowformat.OriginalOwner(row.queue); original {
			s.state = stateEdited
		}
		return withMarks(ctx, db, s, row)
	}
	var found []inbox.Finding
	if l := (inbox.Lookup{MessageID: row.messageID, Consumer: rowformat.Consumer(row.queue)}); l.Validate() == nil {
		if found, err = db.Inbox.Find(ctx, l); err != nil {
			return s, err
		}
	}
	now := time.Now()
	if len(found) > 0 {
		now = found[0].Now
	}
	failedBefore := row.attempts > 0 || row.lastError != ""
	s.waiting = row.state != "dead" && (failedBefore || rowformat.IsRetryQueue(row.queue))
	s.blocked = s.waiting && row.attempts == 0 && (row.lastError == "" || row.lastError == blockedError)
	switch row.state {
	case "dead":
		s.state, s.dead = stateDead, true
	case "leased":
		s.state = stateRunning
	default:
		s.state = storage.UnclaimedState(row.attempts > 0, row.due.UTC(), now)
		s.delayed = failedBefore && row.due.UTC().After(now)
	}
	for _, f := range found { // a redelivery from the broker supersedes the stored copy
		switch {
		case f.State == inbox.StateHandled && f.Seq == 0:
			s.state, s.waiting = stateProcessed, false
		case f.State == inbox.StateRunning:
			s.state = stateRunning
		}
	}
	return s, nil
}

// withMarks updates the status of a finished inbox row if it was canceled or erased.
func withMarks(ctx context.Context, db *database.DB, s rowStatus, row storedRow) (rowStatus, error) {
	l := inbox.Lookup{MessageID: row.messageID}
	if l.Validate() != nil {
		return s, nil //nolint:nilerr // a row with an invalid ID cannot be looked up
	}
	found, err := db.Inbox.Find(ctx, l)
	for _, f := range found {
		if f.Seq == s.seq || f.State == inbox.StateHandled && f.Consumer == rowformat.Consumer(row.queue) {
			if s.erased = f.Erased; f.State == inbox.StateCanceled {
				s.state = stateCanceled
			}
		}
	}
	return s, err
}

// storedRow holds the columns of inbox_stored that determine a row's state.
type storedRow struct {
	queue, messageID, state, lastError string
	attempts                           int
	due                                storage.Time
}

// readStoredRow reads inbox message number seq, or returns the zero value if there is none. It uses
// a query of the console, because the store's API cannot read messages in every state by number.
func readStoredRow(ctx context.Context, db *database.DB, seq int64) (row storedRow, err error) {
	queries, err := db.Dialect.Load("console.sql")
	if err != nil {
		return row, err
	}
	err = db.UnitOfWork.Do(ctx, func(ctx context.Context) (err error) {
		conn, err := db.UnitOfWork.StoreConn(ctx)
		if err != nil {
			return err
		}
		rows, err := conn.Query(ctx, queries["inbox_row"], seq, false)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, rows.Close()) }()
		if !rows.Next() {
			return rows.Err()
		}
		skip := new(any)
		return rows.Scan(skip, &row.queue, skip, &row.messageID, &row.state, &row.attempts, &row.lastError, &row.due,
			skip, skip, skip, skip, skip, skip, skip, skip, skip, skip, skip, skip)
	}, uow.ReadOnly())
	return row, err
}
