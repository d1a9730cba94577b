package inboxtx

import (
	"context"
	"database/sql"
	"strconv"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// QueryNames runs a statement that returns consumer names, in the transaction of ctx. The statement can write: a
// replay, for example, returns the consumer of each row that it has changed.
func QueryNames(ctx context.Context, db *sqlrun.Runner, name string, args ...any) (consumers []string, err error) {
	return sqlrun.All(ctx, db, name, args, sqlrun.Column[string])
}

// SeqList returns row numbers as a JSON array.
func SeqList(seqs ...int64) string { return sqlrun.JSON(seqs) }

// MessageList returns a JSON array of {consumer, id}.
func MessageList(keys []inbox.Key) string {
	type wireMessage struct {
		Consumer string `json:"consumer"`
		ID       string `json:"id"`
	}

	messages := make([]wireMessage, len(keys))
	for i, key := range keys {
		messages[i] = wireMessage{Consumer: key.Consumer, ID: key.MessageID}
	}

	return sqlrun.JSON(messages)
}

// LeaseList encodes leases as JSON, for use as a single statement parameter.
func LeaseList(leases []storage.Lease) string {
	type wireLease struct {
		Seq        int64  `json:"seq"`
		LeaseToken string `json:"lease_token"`
	}

	list := make([]wireLease, len(leases))
	for i, l := range leases {
		list[i] = wireLease{Seq: l.Seq, LeaseToken: l.Receipt}
	}

	return sqlrun.JSON(list)
}

// Nullable returns the statement argument for a column in which NULL stands for an empty text.
func Nullable(text string) any {
	if text == "" {
		return nil
	}
	return text
}

// LockTimeout formats d as the lock timeout argument of a statement.
func LockTimeout(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) + "ms" }

// Deref returns *s, or "" if s is nil.
func Deref(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// Microseconds converts a duration that a statement has returned. A negative one becomes 0.
func Microseconds(n int64) time.Duration { return time.Duration(max(0, n)) * time.Microsecond }

// ScannedKey receives the columns of an inbox row that identify its message.
type ScannedKey struct {
	Consumer, MessageID, Tenant string
	IdempotencyKey              sql.NullString
	Digest                      sql.NullInt64
}

// Key returns the key of the scanned row.
func (k ScannedKey) Key() inbox.Key {
	return inbox.Key{
		Consumer:       k.Consumer,
		MessageID:      k.MessageID,
		Tenant:         k.Tenant,
		IdempotencyKey: k.IdempotencyKey.String,
		Digest:         k.Digest.Int64,
	}
}
