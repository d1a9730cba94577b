// Package msgrow reads the rows of console.sql and console_marks.sql, so that the console and the
// command line tool need not know the order of their columns.
package msgrow

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
)

// Row is a message in a list.
type Row struct {
	Seq                            int64 // the message number; 0 if the message is not stored
	Queue, Topic, MessageID, State string
	Attempts                       int
	LastError                      string
	At                             time.Time // when the message finished, is due, or last failed
	Until                          time.Time // the lease expiry; for a failure record, the due time of the retry
}

// Scan reads a row of a list statement, such as outbox_finished.
func Scan(scan sqlrun.Scan) (Row, error) { return scanRow(scan) }

// scanRow reads the columns of a [Row], and any further columns into more.
func scanRow(scan sqlrun.Scan, more ...any) (r Row, err error) {
	var at, until storage.Time
	dest := []any{&r.Seq, &r.Queue, &r.Topic, &r.MessageID, &r.State, &r.Attempts, &r.LastError, &at, &until}
	err = scan(append(dest, more...)...)

	r.At = at.UTC()
	r.Until = until.UTC()
	return r, err
}

// Details holds the columns of a stored message that lists omit.
type Details struct {
	Tenant, IdempotencyKey, OrderingKey, ContentType, Source, Owner string
	Metadata                                                        string // JSON
	OccurredAt, FinishedAt                                          time.Time
	Size                                                            int64
	Payload                                                         []byte
}

// ScanDetails reads the row of inbox_row or outbox_row.
func ScanDetails(scan sqlrun.Scan) (r Row, d Details, err error) {
	var occurred, finished storage.Time
	r, err = scanRow(scan, &d.Tenant, &d.IdempotencyKey, &d.OrderingKey, &d.ContentType, &d.Source, &d.Owner,
		&d.Metadata, &occurred, &finished, &d.Size, &d.Payload)

	d.OccurredAt = occurred.UTC()
	d.FinishedAt = finished.UTC()

	// When a canceled or erased message expires, the purge "strips" its row: it removes the content, and sets the
	// finish time to the Unix epoch. That value is not a real time, so it is reported as unknown.
	if d.FinishedAt.Unix() == 0 {
		d.FinishedAt = time.Time{}
	}

	return r, d, err
}

// Mark records that a message was canceled or erased. The state column of such a message says processed or
// forwarded, so only its mark, a row in a separate table, shows that it was not delivered normally.
type Mark struct{ Canceled, Erased bool }

// Marked identifies a message that has a mark. Seq identifies a stored inbox message or an outbox message. A row of
// inbox_messages has no number, so Queue and MessageID identify it.
type Marked struct {
	Seq              int64 // 0 for a row of inbox_messages
	Queue, MessageID string
	Mark
}

// ScanMarked reads a row of inbox_marks, outbox_marks or handled_marks.
func ScanMarked(scan sqlrun.Scan) (m Marked, err error) {
	err = scan(&m.Seq, &m.Queue, &m.MessageID, &m.Canceled, &m.Erased)
	return m, err
}
