package inboxstore

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// A message can have rows in three tables: an inbox row, stored rows in its consumer's two queues, and a failure
// count. This file reads each row as a fact, and derives from them the findings that Find reports, normally one
// state per consumer. Cancel and Erase base their decisions on the same facts.
//
// The inbox row of a canceled or erased message says processed, so that its duplicates are skipped. Only its stored
// row tells it from a message that a handler has processed.

// sqlFacts reads all rows about a message, across the inbox's tables. It changes and locks nothing.
type sqlFacts struct {
	db      *sqlrun.Runner
	records *storedTable
}

// newSQLFacts returns the reader whose statements db runs.
func newSQLFacts(db *sqlrun.Runner, records *storedTable) *sqlFacts {
	return &sqlFacts{db: db, records: records}
}

// The tables that a fact can come from, as the statement find_message names them.
const (
	tableInbox    = "taken"  // inbox_messages
	tableStored   = "stored" // inbox_stored
	tableFailures = "failed" // inbox_failures
)

// fact is one row that Find has read about a message: an inbox row, a stored message or a failure
// count.
type fact struct {
	table string // tableInbox, tableStored or tableFailures
	queue string // the consumer, or one of its queues
	state string // such as inboxLeased or storedLeased; the tables share no values, and a failure count has ""
	inbox.Finding
	isOriginal     bool             // the row is the saved original of an edited message
	at, finishedAt time.Time        // at is when an inbox row was recorded, a stored row is due, or the message last failed
	stripped       bool             // the row has no content, and remains only to record a cancellation or an erasure
	origin         rowformat.Origin // Store sets it only for a row that it has locked
	uuid           string           // the message's UUID, which is set together with origin
	digest         int64            // 0 if unknown
	displaced      bool             // the row is dead or retrying, and a different message has taken its ID
}

// isFinished reports whether f is a stored row that is processed or canceled. A dead row is not, because it can be
// replayed.
func (f fact) isFinished() bool { return f.state == storedProcessed || f.state == storedCanceled }

// facts holds all rows about one message. The rows of a consumer can be in any order.
type facts []fact

// read returns the rows of all consumers for a message ID.
func (s *sqlFacts) read(ctx context.Context, messageID string) (facts, error) {
	rows, err := sqlrun.All(ctx, s.db, "find_message", []any{messageID}, func(scan sqlrun.Scan) (fact, error) {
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
func scanFact(scan sqlrun.Scan, more ...any) (f fact, err error) {
	var at, finished, until, now storage.Time
	dest := []any{
		&f.table, &f.queue, &f.state, &f.Seq, &f.Topic, &f.Tenant, &f.IdempotencyKey, &f.Attempts, &f.LastError,
		&at, &finished, &until, &now, &f.Erased, &f.stripped, &f.digest,
	}
	err = scan(append(dest, more...)...)

	f.at = at.UTC()
	f.finishedAt = finished.UTC()
	f.Until = until.UTC()
	f.Now = now.UTC()
	return f, err
}

// interpret completes the scanned rows of one message ID with the fields that are derived from their columns.
func (s *sqlFacts) interpret(ctx context.Context, rows facts) (facts, error) {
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
func (rows facts) parseQueueNames() {
	for i := range rows {
		f := &rows[i]
		f.Consumer = rowformat.Consumer(f.queue)
		if f.table == tableStored && f.state == storedProcessed {
			f.Consumer, f.By, f.LastError, f.isOriginal = rowformat.ParseOriginal(f.Consumer, f.LastError)
		}
	}
}

// applyCanceledAndErased corrects the findings of canceled and erased messages in place, and returns found. Their inbox
// rows have reported them as processed. An erased message gets the Erased flag. The finding of a canceled message is
// replaced by that of its stored row.
func (rows facts) applyCanceledAndErased(found []inbox.Finding) []inbox.Finding {
	for i, finding := range found {
		// A finished row is in the main queue, which has the consumer's own name.
		j := slices.IndexFunc(rows, func(f fact) bool { return f.queue == finding.Consumer && f.isFinished() })
		if finding.State != inbox.StateHandled || j < 0 {
			continue
		}

		// An erasure removes the inbox row's digest. If that has one, the erased row was another message with the ID.
		row := rows[j]
		hasDigest := func(f fact) bool { return f.table == tableInbox && f.Consumer == row.Consumer && f.digest != 0 }
		found[i].Erased = row.Erased && !slices.ContainsFunc(rows, hasDigest)

		// A cancellation can be outdated: the message is canceled, its inbox row is purged, and a redelivery is then
		// processed. The new inbox row is later than the cancellation, and its finding stands.
		stillCanceled := row.state == storedCanceled && (finding.InboxRowDeleted || !finding.At.After(row.finishedAt))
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

// findings combines the rows into findings for one consumer, or for all consumers if consumer is
// empty. The findings of displaced messages come last.
func (rows facts) findings(consumer string) []inbox.Finding {
	holders := slices.DeleteFunc(slices.Clone(rows), func(f fact) bool { return f.displaced })
	found := holders.combine(consumer)

	// The other rows belong to a different message, so they say nothing about a displaced one.
	for _, f := range rows {
		if f.displaced {
			found = append(found, facts{f}.combine(consumer)...)
		}
	}

	return found
}

// combine implements findings for rows that hold one message per consumer.
func (rows facts) combine(consumer string) (found []inbox.Finding) {
	// What the rows say about the message, by consumer.
	processed := map[string]bool{}
	accepted := map[string]bool{}
	running := map[string]bool{}
	for _, f := range rows {
		if f.table == tableInbox && f.state == inboxProcessed {
			processed[f.Consumer] = true
		}
		if f.table == tableInbox && f.state == inboxAccepted {
			accepted[f.Consumer] = true
		}
		if f.state == inboxLeased || f.state == storedLeased {
			running[f.Consumer] = true
		}
	}

	// The order of the tables matters. reportedState omits a failure count or a leased stored row if an earlier row
	// has already given the consumer a finding. A finished stored row does not count as such a row.
	reported := map[string]bool{}
	for _, table := range []string{tableInbox, tableStored, tableFailures} {
		for _, f := range rows {
			otherConsumer := consumer != "" && f.Consumer != consumer

			// If the consumer has accepted the message, Find reports the accepted row and omits the retry queue's.
			redundantRetry := accepted[f.Consumer] && rowformat.IsRetryQueue(f.queue)
			if f.table != table || otherConsumer || redundantRetry {
				continue
			}

			// A dead hook records its commit as an inbox row under a separate consumer name. Among the findings of all
			// consumers, that row would wrongly suggest that the message is processed.
			if consumer == "" && rowformat.IsDeadHookConsumer(f.Consumer) {
				continue
			}

			f.State = f.reportedState(processed[f.Consumer], running[f.Consumer], reported[f.Consumer])
			if f.State == "" {
				continue
			}
			if !f.isFinished() {
				reported[f.Consumer] = true
			}

			// A finished stored row is reported only if no inbox row shows the message as processed.
			f.InboxRowDeleted = f.State == inbox.StateHandled && f.table == tableStored

			// A dead or processed message reports when it finished. The original of an edit keeps f.at.
			f.At = f.at
			if f.state == storedDead || (f.isFinished() && !f.isOriginal) {
				f.At = f.finishedAt
			}
			found = append(found, f.Finding)
		}
	}

	return rows.applyCanceledAndErased(found)
}

// reportedState returns the state that Find reports for the row f, or "" if another row describes the
// message better. For example, once the inbox row shows the message as processed, its failure count
// is omitted.
//
// The arguments describe the message for f's consumer:
//   - processed: its inbox row shows it as processed.
//   - running: one of its rows has a lease.
//   - reported: Find has already reported a state for it from another row.
func (f fact) reportedState(processed, running, reported bool) inbox.State {
	switch {
	case f.isOriginal:
		return inbox.StateEdited
	case f.table == tableInbox && f.state == inboxProcessed:
		return inbox.StateHandled
	case f.table == tableInbox && f.state == inboxLeased:
		return inbox.StateRunning
	case f.table == tableInbox, processed:
		// The stored row describes an accepted message, and the inbox row describes a processed one.
		return ""
	case f.table == tableFailures && !reported:
		return inbox.StateFailing
	case f.table == tableFailures:
		return ""
	case f.isFinished(): // the inbox row has been deleted
		return inbox.StateHandled
	case f.state == storedDead && running, f.state == storedLeased && reported:
		// Another row already shows the message as running. With middleware.Leased, both the inbox
		// row and the stored row can have a lease, and Find reports only one of them.
		return ""
	case f.state == storedDead:
		return inbox.StateDead
	case f.state == storedLeased:
		return inbox.StateRunning
	case f.Attempts > 0 || (rowformat.IsRetryQueue(f.queue) && f.LastError == ""):
		// The message has failed, or it is in the retry queue without an error because it waits for
		// an earlier message with its ordering key. A replayed message matches neither case: it has
		// an error but no attempts.
		return inbox.StateWaiting
	}

	return inbox.StateAccepted
}

// readMessage reads a message's rows and the times of all renames, without locks. The result singles out the rows of
// consumer.
func (s *sqlFacts) readMessage(ctx context.Context, consumer, id string) (*messageRows, error) {
	rows, err := s.read(ctx, id)
	if err != nil {
		return nil, err
	}

	renames, err := s.readRenames(ctx)
	return rows.rowsOfConsumer(consumer, id, renames), err
}

// readRenames returns when each consumer was renamed. That is the time of its inbox row with the reserved ID
// [rowformat.RenameMarker].
func (s *sqlFacts) readRenames(ctx context.Context) (renameTimes, error) {
	markers, err := s.read(ctx, rowformat.RenameMarker)
	renames := renameTimes{}
	for _, marker := range markers {
		renames[marker.Consumer] = marker.at
	}
	return renames, err
}

// The states of a finished row in inbox_stored. The original of an edited message is stored as processed.
const (
	storedProcessed = "processed"
	storedCanceled  = "canceled"
)

// readAll is like [sqlFacts.read] for several IDs, with one statement. It sorts ids in place.
func (s *sqlFacts) readAll(ctx context.Context, ids []string) (map[string]facts, error) {
	slices.Sort(ids)

	rowsByID := map[string]facts{}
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
