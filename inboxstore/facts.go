package inboxstore

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
)

// A message can have rows in three tables: an inbox row, stored rows in its consumer's two queues, and a failure
// count. This file reads each row as a fact, and derives from them the findings that Find reports, normally one
// state per consumer. Cancel and Erase base their decisions on the same facts.
//
// A canceled or erased message is stored as processed, so that its duplicates are skipped. Only its mark, a row in
// inbox_stored_marks, tells it from a message that a handler has processed.

// sqlFacts reads all rows about a message, across the inbox's tables. It changes and locks nothing.
type sqlFacts struct {
	db    *sqlrun.Runner
	marks *optional.Feature // inbox_cancel.sql

	// These name the statements that find rows with derived IDs; see facts_copies.go. They are [sqlrun.NoStatement] if the
	// dialect lacks them.
	findCopies, reusedQueues string
	errNoMessageRows         error // set if the dialect cannot support readMessageRows
}

func newSQLFacts(db *sqlrun.Runner) *sqlFacts {
	s := &sqlFacts{
		db:               db,
		marks:            optional.New(db.Work(), "inbox_cancel.sql"),
		findCopies:       db.FirstAvailable("find_copies"),
		errNoMessageRows: errUnlessSupported(db, updatesInPlace(db) && db.Has("find_message"), "dialect %s needs find.sql, lifecycle.sql and retry.sql"),
	}

	// reused_queues only lists the queues in which find_reused then searches, so it is useless without that statement.
	if db.Has("find_reused") {
		s.reusedQueues = db.FirstAvailable("reused_queues")
	}
	return s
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
	canceledAt     time.Time        // zero unless the row is marked as canceled
	origin         rowformat.Origin // Store sets it only for a row that it has locked
}

// facts holds all rows about one message. The rows of a consumer can be in any order.
type facts []fact

// read returns the rows of all consumers for a message ID, without their marks.
func (s *sqlFacts) read(ctx context.Context, messageID string) (rows facts, err error) {
	err = s.db.Each(ctx, "find_message", []any{messageID}, func(scan sqlrun.Scan) error {
		f := fact{Finding: inbox.Finding{MessageID: messageID}}
		var at, finished, until, now storage.Time
		err := scan(&f.table, &f.queue, &f.state, &f.Seq, &f.Topic, &f.Tenant, &f.IdempotencyKey, &f.Attempts, &f.LastError,
			&at, &finished, &until, &now)

		f.at = at.UTC()
		f.finishedAt = finished.UTC()
		f.Until = until.UTC()
		f.Now = now.UTC()
		rows = append(rows, f)
		return err
	})

	rows.parseQueueNames()
	return rows, err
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

// applyMarks corrects the findings of canceled and erased messages in place, and returns found. Such a message was
// reported as processed, because only the mark of its stored row shows the difference. An erased message gets the
// Erased flag. The finding of a canceled message is replaced by that of its stored row.
func (rows facts) applyMarks(found []inbox.Finding) []inbox.Finding {
	for i, finding := range found {
		// Look for the row that can carry a mark: the processed row in the queue of accepted messages, which has the
		// consumer's own name.
		j := slices.IndexFunc(rows, func(f fact) bool {
			return f.queue == finding.Consumer && f.state == storedProcessed
		})
		if finding.State != inbox.StateHandled || j < 0 {
			continue
		}

		row := rows[j]
		found[i].Erased = row.Erased

		// A cancellation can be outdated: the message is canceled, its inbox row is purged, and a redelivery is then
		// processed. The new inbox row is later than the mark, and its finding stands. A finding with a Seq comes from
		// the stored row itself, so there is no such inbox row.
		stillCanceled := !row.canceledAt.IsZero() && (finding.Seq != 0 || !finding.At.After(row.canceledAt))
		if stillCanceled {
			found[i] = row.Finding
			found[i].State = inbox.StateCanceled
			found[i].At = row.canceledAt
			if row.isStripped() { // its content is deleted, so report no row number from which to read it
				found[i].Seq = 0
			}
		}
	}

	return found
}

// findings combines the rows into findings for one consumer, or for all consumers if consumer is
// empty.
func (rows facts) findings(consumer string) (found []inbox.Finding) {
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
	// has already given the consumer a finding. A processed stored row does not count as such a row.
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
			if f.state != storedProcessed {
				reported[f.Consumer] = true
			}

			// A dead or processed message reports when it finished. The original of an edit keeps f.at.
			f.At = f.at
			if f.state == storedDead || (f.state == storedProcessed && !f.isOriginal) {
				f.At = f.finishedAt
			}
			found = append(found, f.Finding)
		}
	}

	return rows.applyMarks(found)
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
	case f.state == storedProcessed: // the inbox row has been deleted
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

// readMessageRows reads a message's rows, their marks and the times of all renames, without locks. The result singles
// out the rows of consumer. It returns s.errNoMessageRows, an [errors.ErrUnsupported], if the dialect lacks the
// statements.
func (s *sqlFacts) readMessageRows(ctx context.Context, tx optional.Tx, consumer, id string) (*messageRows, error) {
	if s.errNoMessageRows != nil {
		return nil, s.errNoMessageRows
	}

	rows, err := s.read(ctx, id)
	if err != nil {
		return nil, err
	}
	if err := rows.loadMarks(ctx, tx); err != nil {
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

// storedProcessed is the state of a row in inbox_stored that is processed, canceled or erased, or that is the original
// of an edited message.
const storedProcessed = "processed"

// loadMarks sets canceledAt and Erased in the marked rows.
func (rows facts) loadMarks(ctx context.Context, tx optional.Tx) error {
	seqs := []int64{}
	bySeq := map[int64]*fact{}
	for i, f := range rows {
		if f.state == storedProcessed {
			seqs = append(seqs, f.Seq)
			bySeq[f.Seq] = &rows[i]
		}
	}

	// The statement returns, for each of these rows that has a mark: its number, the time of its cancellation or NULL,
	// and 1 if it is erased.
	return tx.Each(ctx, "marks", []any{seqList(seqs...)}, func(scan sqlrun.Scan) error {
		var seq, erased int64
		var canceled storage.Time
		if err := scan(&seq, &canceled, &erased); err != nil {
			return err
		}

		f := bySeq[seq]
		f.canceledAt = canceled.UTC()

		// An erasure removes the error text, so a row that has one is not fully erased, whatever its mark says.
		f.Erased = erased == 1 && f.LastError == ""
		return nil
	})
}

// loadMarksIfAvailable is like loadMarks, but does nothing if the store cannot read marks. Only a processed stored row
// can have a mark, so it also skips the query if there is no such row.
func (s *sqlFacts) loadMarksIfAvailable(ctx context.Context, rows facts) error {
	if !slices.ContainsFunc(rows, func(f fact) bool { return f.state == storedProcessed }) {
		return nil
	}
	return optional.IgnoreUnsupported(s.marks.Do(ctx, rows.loadMarks))
}

// isStripped reports whether the row remains only for its mark.
func (f fact) isStripped() bool { return f.state == storedProcessed && f.finishedAt.Unix() <= 0 }
