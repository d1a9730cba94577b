package dedup

import (
	"context"
	"database/sql"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// This file reads the inbox row that has a message's ID or idempotency key, and compares the two messages.

// Row is the identity and state of an inbox row. The zero value stands for none.
type Row struct {
	State string
	Key   inbox.Key // without the consumer
}

// asOriginalOf describes the processed or accepted message in r to a later delivery with the given key.
func (r Row) asOriginalOf(later inbox.Key) delivery.First {
	return delivery.First{
		MessageID: r.Key.MessageID,
		Accepted:  r.State == Accepted,
		Conflict:  record.Conflicts(r.Key, later),
	}
}

// inboxRowColumns are the results of the statements that find an inbox row. All are NULL if there is none.
type inboxRowColumns struct {
	state, id, tenant, idempotencyKey sql.NullString
	digest                            sql.NullInt64
}

func (c *inboxRowColumns) dest() []any {
	return []any{&c.state, &c.id, &c.tenant, &c.idempotencyKey, &c.digest}
}

func (c *inboxRowColumns) row() Row {
	return Row{
		State: c.state.String,
		Key: inbox.Key{
			MessageID:      c.id.String,
			Tenant:         c.tenant.String,
			IdempotencyKey: c.idempotencyKey.String,
			Digest:         c.digest.Int64,
		},
	}
}

// Find returns the inbox row that has the key's idempotency key, or else its ID.
func (s *Table) Find(ctx context.Context, key inbox.Key) (Row, error) {
	var columns inboxRowColumns
	_, err := s.db.Row(ctx, s.sql.find.forKey(key), findArgs(key), columns.dest()...)
	return columns.row(), err
}

// peekRow is like Find, but uses no transaction.
func (s *Table) peekRow(ctx context.Context, key inbox.Key) (Row, error) {
	var columns inboxRowColumns
	_, err := s.db.RowWithoutTx(ctx, s.sql.find.forKey(key), findArgs(key), columns.dest()...)
	return columns.row(), err
}

// findArgs returns the arguments of the statement find_inbox_row.
func findArgs(key inbox.Key) []any {
	return []any{key.Consumer, key.MessageID, key.Tenant, inboxtx.Nullable(key.IdempotencyKey)}
}

// State returns the state of a message's inbox row, or "" if there is no row.
func (s *Table) State(ctx context.Context, consumer, id string) (state string, err error) {
	_, err = s.db.Row(ctx, "read_inbox_state", []any{consumer, id}, &state)
	return state, err
}

// States is like [Table.State] for several messages of one consumer.
func (s *Table) States(ctx context.Context, consumer string, ids []string) ([]string, error) {
	wanted := make([]keyJSON, len(ids))
	for n, id := range ids {
		wanted[n] = keyJSON{N: n, ID: id}
	}

	states := make([]string, len(ids))
	err := s.findEach(ctx, consumer, wanted, func(n int, row Row) error {
		states[n] = row.State
		return nil
	})
	return states, err
}

// findEach is like [Table.Find] for several keys. It calls found for each that has a row, with the key's N.
func (s *Table) findEach(ctx context.Context, consumer string, keys []keyJSON, found func(n int, row Row) error) error {
	var n int
	var columns inboxRowColumns
	dest := append([]any{&n}, columns.dest()...)

	return s.db.Each(ctx, "find_inbox_rows", []any{consumer, sqlrun.JSON(keys)}, func(scan sqlrun.Scan) error {
		if err := scan(dest...); err != nil {
			return err
		}
		return found(n, columns.row())
	})
}

// Delete deletes a message's inbox row, in the transaction of ctx.
func (s *Table) Delete(ctx context.Context, consumer, id string) error {
	_, err := s.db.Exec(ctx, "delete_inbox_row", consumer, id)
	return err
}

// SetProcessed marks the inbox row with the ID of key as processed at the given time, in the transaction of ctx. It
// reports whether the row was in the state from. A row without a digest gets that of key, which may be 0.
func (s *Table) SetProcessed(ctx context.Context, key inbox.Key, from string, at time.Time) (updated bool, err error) {
	n, err := s.db.Exec(ctx, "set_inbox_row_processed", key.Consumer, key.MessageID, from, at.UnixMicro(), knownid.Arg(key.Digest))
	return n > 0, err
}
