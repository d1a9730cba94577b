package facts

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Reader reads all rows about a message, across the inbox's tables. It changes and locks nothing.
type Reader struct {
	db      *sqlrun.Runner
	records *record.Table
}

// NewReader returns a [Reader] that loads its statements from files.
func NewReader(files *sqlrun.Loader, records *record.Table) *Reader {
	db := files.Load("inbox_facts.sql")
	return &Reader{db: db, records: records}
}

// The tables that a fact can come from, as the statement find_message names them.
const (
	TableInbox    = "taken"  // inbox_messages
	TableStored   = "stored" // inbox_stored
	TableFailures = "failed" // inbox_failures
)

// Row is one row that Find has read about a message: an inbox row, a stored message or a failure
// count.
type Row struct {
	Table    string // TableInbox, TableStored or TableFailures
	Queue    string // the consumer, or one of its queues
	RowState string // such as dedup.Leased or record.Leased; the tables share no values, and a failure count has ""
	inbox.Finding
	IsOriginal          bool             // the row is the saved original of an edited message
	RowTime, finishedAt time.Time        // at is when an inbox row was recorded, a stored row is due, or the message last failed
	stripped            bool             // the row has no content, and remains only to record a cancellation or an erasure
	Origin              rowformat.Origin // Store sets it only for a row that it has locked
	UUID                string           // the message's UUID, which is set together with origin
	Digest              int64            // 0 if unknown
	Displaced           bool             // the row is dead or retrying, and a different message has taken its ID
}

// IsFinished reports whether f is a stored row that is processed or canceled. A dead row is not, because it can be
// replayed.
func (f Row) IsFinished() bool {
	return f.RowState == record.Processed || f.RowState == record.Canceled
}

// Rows holds all rows about one message. The rows of a consumer can be in any order.
type Rows []Row

// Read returns the rows of all consumers for a message ID.
func (s *Reader) Read(ctx context.Context, messageID string) (Rows, error) {
	rows, err := sqlrun.All(ctx, s.db, "find_message", []any{messageID}, func(scan sqlrun.Scan) (Row, error) {
		f, err := scanFact(scan)
		f.MessageID = messageID
		return f, err
	})
	if err != nil {
		return nil, err
	}

	return s.interpret(ctx, rows)
}

// scanFact scans the columns of the statement find_message, and any further ones into more.
func scanFact(scan sqlrun.Scan, more ...any) (f Row, err error) {
	var at, finished, until, now storage.Time
	dest := []any{
		&f.Table, &f.Queue, &f.RowState, &f.Seq, &f.Topic, &f.Tenant, &f.IdempotencyKey, &f.Attempts, &f.LastError,
		&at, &finished, &until, &now, &f.Erased, &f.stripped, &f.Digest,
	}
	err = scan(append(dest, more...)...)

	f.RowTime = at.UTC()
	f.finishedAt = finished.UTC()
	f.Until = until.UTC()
	f.Now = now.UTC()
	return f, err
}

// interpret completes the scanned rows of one message ID with the fields that are derived from their columns.
func (s *Reader) interpret(ctx context.Context, rows Rows) (Rows, error) {
	rows.parseQueueNames()

	// An erasure removes the error text, so a row that has one must be erased again.
	for i, f := range rows {
		rows[i].Erased = f.Erased && f.LastError == ""
	}

	if err := s.computeMissingDigests(ctx, rows); err != nil {
		return nil, err
	}

	rows.markDisplaced()
	return rows, nil
}

// parseQueueNames sets the consumer of each row, and recognizes the originals of edited messages. An original is stored
// as a processed row with a suffix on its consumer's name. ParseOriginal removes that suffix, and splits the editor's
// name from the error text.
func (rows Rows) parseQueueNames() {
	for i := range rows {
		f := &rows[i]
		f.Consumer = rowformat.Consumer(f.Queue)
		if f.Table == TableStored && f.RowState == record.Processed {
			f.Consumer, f.By, f.LastError, f.IsOriginal = rowformat.ParseOriginal(f.Consumer, f.LastError)
		}
	}
}

// applyCanceledAndErased corrects the findings of canceled and erased messages in place, and returns found. Their inbox
// rows have reported them as processed. An erased message gets the Erased flag. The finding of a canceled message is
// replaced by that of its stored row.
func (rows Rows) applyCanceledAndErased(found []inbox.Finding) []inbox.Finding {
	for i, finding := range found {
		// A finished row is in the main queue, which has the consumer's own name.
		j := slices.IndexFunc(rows, func(f Row) bool { return f.Queue == finding.Consumer && f.IsFinished() })
		if finding.State != inbox.StateHandled || j < 0 {
			continue
		}

		// An erasure removes the inbox row's digest. If that has one, the erased row was another message with the ID.
		row := rows[j]
		hasDigest := func(f Row) bool { return f.Table == TableInbox && f.Consumer == row.Consumer && f.Digest != 0 }
		found[i].Erased = row.Erased && !slices.ContainsFunc(rows, hasDigest)

		// A cancellation can be outdated: the message is canceled, its inbox row is purged, and a redelivery is then
		// processed. The new inbox row is later than the cancellation, and its finding stands.
		stillCanceled := row.RowState == record.Canceled && (finding.InboxRowDeleted || !finding.At.After(row.finishedAt))
		if stillCanceled {
			found[i] = row.Finding
			found[i].State = inbox.StateCanceled
			found[i].At = row.finishedAt
			found[i].InboxRowDeleted = finding.InboxRowDeleted
			if row.stripped { // its content is deleted, so report no row number from which to read it
				found[i].Seq = 0
			}
		}
	}

	return found
}

// Findings combines the rows into findings for one consumer, or for all consumers if consumer is
// empty. The findings of displaced messages come last.
func (rows Rows) Findings(consumer string) []inbox.Finding {
	holders := slices.DeleteFunc(slices.Clone(rows), func(f Row) bool { return f.Displaced })
	found := holders.combine(consumer)

	// The other rows belong to a different message, so they say nothing about a displaced one.
	for _, f := range rows {
		if f.Displaced {
			found = append(found, Rows{f}.combine(consumer)...)
		}
	}

	return found
}

// combine implements Findings for rows that hold one message per consumer.
func (rows Rows) combine(consumer string) (found []inbox.Finding) {
	// What the rows say about the message, by consumer.
	processed := map[string]bool{}
	accepted := map[string]bool{}
	running := map[string]bool{}
	for _, f := range rows {
		if f.Table == TableInbox && f.RowState == dedup.Processed {
			processed[f.Consumer] = true
		}
		if f.Table == TableInbox && f.RowState == dedup.Accepted {
			accepted[f.Consumer] = true
		}
		if f.RowState == dedup.Leased || f.RowState == record.Leased {
			running[f.Consumer] = true
		}
	}

	// The order of the tables matters. ReportedState omits a failure count or a leased stored row if an earlier row
	// has already given the consumer a finding. A finished stored row does not count as such a row.
	reported := map[string]bool{}
	for _, table := range []string{TableInbox, TableStored, TableFailures} {
		for _, f := range rows {
			otherConsumer := consumer != "" && f.Consumer != consumer

			// If the consumer has accepted the message, Find reports the accepted row and omits the retry queue's.
			redundantRetry := accepted[f.Consumer] && rowformat.IsRetryQueue(f.Queue)
			if f.Table != table || otherConsumer || redundantRetry {
				continue
			}

			// A dead hook records its commit as an inbox row under a separate consumer name. Among the findings of all
			// consumers, that row would wrongly suggest that the message is processed.
			if consumer == "" && rowformat.IsDeadHookConsumer(f.Consumer) {
				continue
			}

			f.State = f.ReportedState(processed[f.Consumer], running[f.Consumer], reported[f.Consumer])
			if f.State == "" {
				continue
			}
			if !f.IsFinished() {
				reported[f.Consumer] = true
			}

			// A finished stored row is reported only if no inbox row shows the message as processed.
			f.InboxRowDeleted = f.State == inbox.StateHandled && f.Table == TableStored

			// A dead or processed message reports when it finished. The original of an edit keeps f.at.
			f.At = f.RowTime
			if f.RowState == record.Dead || (f.IsFinished() && !f.IsOriginal) {
				f.At = f.finishedAt
			}
			found = append(found, f.Finding)
		}
	}

	return rows.applyCanceledAndErased(found)
}

// ReportedState returns the state that Find reports for the row f, or "" if another row describes the
// message better. For example, once the inbox row shows the message as processed, its failure count
// is omitted.
//
// The arguments describe the message for f's consumer:
//   - processed: its inbox row shows it as processed.
//   - running: one of its rows has a lease.
//   - reported: Find has already reported a state for it from another row.
func (f Row) ReportedState(processed, running, reported bool) inbox.State {
	switch {
	case f.IsOriginal:
		return inbox.StateEdited
	case f.Table == TableInbox && f.RowState == dedup.Processed:
		return inbox.StateHandled
	case f.Table == TableInbox && f.RowState == dedup.Leased:
		return inbox.StateRunning
	case f.Table == TableInbox, processed:
		// The stored row describes an accepted message, and the inbox row describes a processed one.
		return ""
	case f.Table == TableFailures && !reported:
		return inbox.StateFailing
	case f.Table == TableFailures:
		return ""
	case f.IsFinished(): // the inbox row has been deleted
		return inbox.StateHandled
	case f.RowState == record.Dead && running, f.RowState == record.Leased && reported:
		// Another row already shows the message as running. With middleware.Leased, both the inbox
		// row and the stored row can have a lease, and Find reports only one of them.
		return ""
	case f.RowState == record.Dead:
		return inbox.StateDead
	case f.RowState == record.Leased:
		return inbox.StateRunning
	case f.Attempts > 0 || (rowformat.IsRetryQueue(f.Queue) && f.LastError == ""):
		// The message has failed, or it is in the retry queue without an error because it waits for
		// an earlier message with its ordering key. A replayed message matches neither case: it has
		// an error but no attempts.
		return inbox.StateWaiting
	}

	return inbox.StateAccepted
}

// ReadMessage reads a message's rows and the times of all renames, without locks. The result singles out the rows of
// consumer.
func (s *Reader) ReadMessage(ctx context.Context, consumer, id string) (*Message, error) {
	rows, err := s.Read(ctx, id)
	if err != nil {
		return nil, err
	}

	renames, err := s.ReadRenames(ctx)
	return rows.OfConsumer(consumer, id, renames), err
}

// ReadRenames returns when each consumer was renamed. That is the time of its inbox row with the reserved ID
// [rowformat.RenameMarker].
func (s *Reader) ReadRenames(ctx context.Context) (Renames, error) {
	markers, err := s.Read(ctx, rowformat.RenameMarker)
	renames := Renames{}
	for _, marker := range markers {
		renames[marker.Consumer] = marker.RowTime
	}
	return renames, err
}

// ReadAll is like [Reader.Read] for several IDs, with one statement. It sorts ids in place.
func (s *Reader) ReadAll(ctx context.Context, ids []string) (map[string]Rows, error) {
	slices.Sort(ids)

	rowsByID := map[string]Rows{}
	err := s.db.Each(ctx, "find_messages", []any{sqlrun.JSON(slices.Compact(ids))}, func(scan sqlrun.Scan) error {
		var id string
		f, err := scanFact(scan, &id)
		f.MessageID = id
		rowsByID[id] = append(rowsByID[id], f)
		return err
	})
	if err != nil {
		return nil, err
	}

	for id, rows := range rowsByID {
		rowsByID[id], err = s.interpret(ctx, rows)
		if err != nil {
			return nil, err
		}
	}

	return rowsByID, nil
}
