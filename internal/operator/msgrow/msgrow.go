// Package msgrow reads the rows of console.sql and search.sql, so that the console and the
// command line tool need not know the order of their columns.
package msgrow

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Row is a message in a list.
type Row struct {
	Seq                            int64 // the message number; 0 if the message is not stored
	Queue, Topic, MessageID, State string
	Attempts                       int
	LastError                      string
	At                             time.Time // when the message finished, is due, or last failed
	Until                          time.Time // the lease expiry; for a failure record, the due time of the retry
	Erased                         bool
	Tenant                         string // empty for a failure record without a stored message, whose tenant is not recorded
}

// Canceled reports whether the message was canceled.
func (r Row) Canceled() bool { return r.State == "canceled" }

// Scan reads a row of a list statement, such as list_outbox_finished.
func Scan(scan sqlrun.Scan) (Row, error) { return scanRow(scan) }

// scanRow reads the columns of a [Row], and any further columns into more.
func scanRow(scan sqlrun.Scan, more ...any) (r Row, err error) {
	var at, until storage.Time
	dest := []any{
		&r.Seq, &r.Queue, &r.Topic, &r.MessageID, &r.State, &r.Attempts, &r.LastError, &at, &until, &r.Erased, &r.Tenant,
	}
	err = scan(append(dest, more...)...)

	r.At = at.UTC()
	r.Until = until.UTC()
	return r, err
}

// Details holds the columns of a stored message that lists omit.
type Details struct {
	IdempotencyKey, OrderingKey, ContentType, Source, Owner string
	Metadata                                                string // JSON
	OccurredAt, FinishedAt                                  time.Time
	Size                                                    int64
	Payload                                                 []byte
}

// ScanDetails reads the row of read_inbox_message or read_outbox_message.
func ScanDetails(scan sqlrun.Scan) (r Row, d Details, err error) {
	var occurred, finished storage.Time
	r, err = scanRow(scan, &d.IdempotencyKey, &d.OrderingKey, &d.ContentType, &d.Source, &d.Owner,
		&d.Metadata, &occurred, &finished, &d.Size, &d.Payload)

	d.OccurredAt = occurred.UTC()
	d.FinishedAt = finished.UTC()
	return r, d, err
}
