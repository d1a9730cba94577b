package record

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Table reads and changes single rows of inbox_stored. Its methods run in the transaction of ctx.
type Table struct {
	db *sqlrun.Runner
}

// NewTable returns a [Table] that loads its statements from files.
func NewTable(files *sqlrun.Loader) *Table {
	db := files.Load("inbox_record.sql")
	return &Table{db: db}
}

// Find returns the number and state of a message's row in one queue. The state is "" if there is no row.
func (s *Table) Find(ctx context.Context, queue, id string) (seq int64, state string, err error) {
	_, err = s.db.Row(ctx, "find_stored_row", []any{queue, id}, &seq, &state)
	return seq, state, err
}

// Read returns the message in row seq with its payload, or nil. It does not lock the row.
func (s *Table) Read(ctx context.Context, seq int64) (*Record, error) {
	r := &Record{Seq: seq}
	var payload []byte
	var dueAt storage.Time

	found, err := s.db.Row(ctx, "read_stored_row", []any{seq}, append(r.lockScanDest(), &payload, &dueAt)...)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}

	if payload == nil { // some drivers return nil for an empty value
		payload = []byte{}
	}
	r.decodeWith(payload)
	r.dueAt = dueAt.UTC()

	return r, nil
}

// ReadInQueue returns the message that has the given ID in one queue, or nil.
func (s *Table) ReadInQueue(ctx context.Context, queue, id string) (*Record, error) {
	seq, state, err := s.Find(ctx, queue, id)
	if state == "" {
		return nil, err
	}

	r, err := s.Read(ctx, seq)
	if r == nil || r.Queue != queue || r.Key.MessageID != id { // the row can have moved between the two reads
		return nil, err
	}

	return r, nil
}

// ReadRetryingOrDead returns the retrying or dead message with the ID of r, or nil.
func (s *Table) ReadRetryingOrDead(ctx context.Context, r *Record) (*Record, error) {
	// Between the two reads, a replay can give the row a new number. A second round then looks it up again.
	for range 2 {
		seq, _, err := s.findRetryingOrDead(ctx, r)
		if seq == 0 {
			return nil, err
		}

		known, err := s.Read(ctx, seq)
		if err != nil {
			return nil, err
		}
		if known != nil && known.Key.MessageID == r.Key.MessageID {
			return known, nil
		}
	}

	return nil, nil
}

// findRetryingOrDead returns the sequence number and state of the retrying or dead row that has the message
// ID of r, or 0 if there is none.
func (s *Table) findRetryingOrDead(ctx context.Context, r *Record) (seq int64, state string, err error) {
	seq, state, err = s.Find(ctx, r.Queue, r.Key.MessageID)
	if err != nil {
		return seq, state, err
	}
	if state != "" {
		return seq, state, nil
	}

	// r.queue is the retry queue. Dead rows are in the main queue, which has the consumer's name.
	seq, state, err = s.Find(ctx, r.Key.Consumer, r.Key.MessageID)
	if state != Dead {
		return 0, "", err
	}
	return seq, state, nil
}

// FindUnprocessed returns the unprocessed row with the given ID in a consumer's main queue, or nil. The record has only
// its number, state, ID, message and origin.
func (s *Table) FindUnprocessed(ctx context.Context, consumer, id string) (*Record, error) {
	r := Record{Key: inbox.Key{Consumer: consumer, MessageID: id}}
	var payload []byte
	found, err := s.db.Row(ctx, "find_unprocessed", []any{consumer, id}, &r.Seq, &r.State, &payload, &r.RawMetadata)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}

	r.Message, r.Origin = rowformat.Parse(consumer, id, payload, r.RawMetadata)
	return &r, nil
}

// Lock locks and loads row lease.Seq, without its payload. If lease has a token (lease.Receipt), the row's token must
// match it. If it has none, the row must not have an unexpired lease. The result is nil if that condition fails or the
// row does not exist.
func (s *Table) Lock(ctx context.Context, lease storage.Lease) (*Record, error) {
	r := &Record{Seq: lease.Seq}
	found, err := s.db.Row(ctx, "lock_stored_row", []any{lease.Seq, lease.Receipt}, r.lockScanDest()...)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}

	r.decode()
	return r, nil
}

// LockUnleased locks and loads row seq, without its payload. It returns nil if the row is gone or has an unexpired lease.
func (s *Table) LockUnleased(ctx context.Context, seq int64) (*Record, error) {
	return s.Lock(ctx, storage.Lease{Seq: seq})
}

// LockAll locks the rows with the given numbers, except those with an unexpired lease. It returns them without their
// payloads, in order of their numbers.
//
// wait limits the wait for a lock, because a hung handler lets its lease expire while its open transaction keeps the row
// locked indefinitely.
func (s *Table) LockAll(ctx context.Context, seqs []int64, wait time.Duration) (records []*Record, err error) {
	err = s.db.Each(ctx, "lock_stored_rows", []any{inboxtx.SeqList(seqs...), inboxtx.LockTimeout(wait)}, func(scan sqlrun.Scan) error {
		r := new(Record)
		if err := scan(append([]any{&r.Seq}, r.lockScanDest()...)...); err != nil {
			return err
		}

		r.decode()
		records = append(records, r)
		return nil
	})

	slices.SortFunc(records, func(a, b *Record) int { return cmp.Compare(a.Seq, b.Seq) })
	return records, err
}

// DeleteInQueue deletes the rows with the given ID from one queue, and reports whether there were any.
func (s *Table) DeleteInQueue(ctx context.Context, queue, id string) (deleted bool, err error) {
	n, err := s.db.Exec(ctx, "delete_stored_row_by_id", queue, id)
	return n > 0, err
}

// Delete deletes row seq.
func (s *Table) Delete(ctx context.Context, seq int64) error {
	_, err := s.db.Exec(ctx, "delete_stored_row", seq)
	return err
}

// DeleteDead deletes those of the rows that are dead, and returns the consumer of each.
func (s *Table) DeleteDead(ctx context.Context, seqs ...int64) (consumers []string, err error) {
	return inboxtx.QueryNames(ctx, s.db, "discard_dead", inboxtx.SeqList(seqs...))
}

// ListQueues returns the names of the queues that have rows.
func (s *Table) ListQueues(ctx context.Context) ([]string, error) {
	return inboxtx.QueryNames(ctx, s.db, "list_queues")
}

// SetMustRun sets must_run in the row with the given ID, if mustRun or the message's failure count requires that.
func (s *Table) SetMustRun(ctx context.Context, queue, id string, mustRun bool) error {
	_, err := s.db.Exec(ctx, "set_must_run", queue, id, mustRun)
	return err
}

// ClearBacklogKey lets the rest of a paused backlog overtake a message, if the message is part of one. The
// messages that a pause has stored stay in order under a generated ordering key, and ClearBacklogKey removes that
// key; see [rowformat.BacklogKey].
func (s *Table) ClearBacklogKey(ctx context.Context, consumer, id string) (err error) {
	_, err = s.db.Exec(ctx, "leave_backlog", rowformat.RetryQueue(consumer), id, rowformat.BacklogKeyPrefix)
	return err
}

// Relabel saves the message ID, the delivery header and the error of r, whose row the caller has locked.
func (s *Table) Relabel(ctx context.Context, r *Record, escape inboxtx.Escape) error {
	_, err := s.db.Exec(ctx, "relabel_stored_row", r.Seq, r.Key.MessageID, escape(r.Metadata()), inboxtx.Nullable(escape(r.LastError.String)))
	return err
}

// UpsertDead writes r as a dead row of the consumer's main queue, over any row with its ID.
func (s *Table) UpsertDead(ctx context.Context, r *Record, escape inboxtx.Escape) error {
	key := r.Key
	r.Origin.Invalid = "" // only a retry needs this note that the message has no valid ID

	metadata := rowformat.Encode(key.Consumer, key.MessageID, r.Message, r.Origin)

	var occurredAt any
	if !r.occurredAt.IsZero() {
		occurredAt = r.occurredAt.UnixMicro()
	}

	_, err := s.db.Exec(ctx, "upsert_dead_row",
		key.Consumer, key.MessageID, escape(r.Topic), r.Payload(), escape(metadata),
		escape(r.LastError.String), r.Attempts, key.Tenant, inboxtx.Nullable(key.IdempotencyKey), knownid.Arg(key.Digest),
		inboxtx.Nullable(r.OrderingKey), inboxtx.Nullable(r.contentType), inboxtx.Nullable(r.source), occurredAt)
	return err
}

// FindFailedByKey returns the consumer and row ID of up to 100 dead or retrying messages with a tenant and an idempotency
// key. It reads at most maxRowsRead rows with that key, of all consumers and tenants.
func (s *Table) FindFailedByKey(ctx context.Context, tenant, idempotencyKey string, maxRowsRead int) ([]inbox.Key, error) {
	args := []any{tenant, idempotencyKey, maxRowsRead, rowformat.RetrySuffix}
	return sqlrun.All(ctx, s.db, "find_stored_rows_by_key", args, func(scan sqlrun.Scan) (inbox.Key, error) {
		var queue, id string
		err := scan(&queue, &id)
		return inbox.Key{Consumer: rowformat.Consumer(queue), MessageID: id}, err
	})
}

// ReadMetadata returns the encoded metadata of the row with the given ID in a queue, or "" if there is no such row.
func (s *Table) ReadMetadata(ctx context.Context, queue, id string) (found string, err error) {
	// find_copies returns the ID and metadata of each row of a queue whose ID is in the range [from, to).
	from := id
	to := id + "0"
	err = s.db.Each(ctx, "find_copies", []any{queue, from, to}, func(scan sqlrun.Scan) error {
		var rowID, metadata string
		if err := scan(&rowID, &metadata); err != nil {
			return err
		}

		if rowID == id {
			found = metadata
		}
		return nil
	})
	return found, err
}

// CopyIDs returns the IDs of the "ID#DIGEST" rows that hold copies of the message with the given ID, in both queues of
// the consumer. A copy holds a delivery that could not share the row of its ID without the risk of losing a message.
func (s *Table) CopyIDs(ctx context.Context, consumer, id string) (ids []string, err error) {
	// find_copies returns the ID and metadata of each row of a queue whose ID is in the range [from, to).
	from, to := ident.CopyRange(id)
	for _, queue := range []string{consumer, rowformat.RetryQueue(consumer)} {
		err := s.db.Each(ctx, "find_copies", []any{queue, from, to}, func(scan sqlrun.Scan) error {
			var rowID, metadata string
			if err := scan(&rowID, &metadata); err != nil {
				return err
			}

			// An application's own ID can have that form too, so the row's header must confirm that it belongs to
			// the message.
			var noPayload []byte
			_, origin := rowformat.Parse(queue, rowID, noPayload, metadata)
			if ident.MessageIDOfRow(rowID, origin) == id {
				ids = append(ids, rowID)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}

	return ids, nil
}

// ConsumersOf returns the sorted, distinct consumers for values of inbox_stored's consumer column. That column also
// holds the names of retry queues and of the originals of edited messages, which have suffixes. It overwrites queues.
func ConsumersOf(queues []string) []string {
	for i, queue := range queues {
		queues[i], _ = rowformat.OriginalOwner(rowformat.Consumer(queue))
	}

	slices.Sort(queues)
	return slices.Compact(queues)
}

// InsertEmptyDead stores a dead row without content in the main queue of key.Consumer, and returns its number. The row
// gets the ID and tenant of key.
func (s *Table) InsertEmptyDead(ctx context.Context, key inbox.Key, topic string) (seq int64, err error) {
	const (
		noMetadata = "{}"
		noError    = ""
		noAttempts = 0
	)

	// The statement upsert_dead_row inserts the dead row into inbox_stored. It does not return the number, so
	// Find reads it.
	var noIdempotencyKey, noDigest, noOrderingKey, noContentType, noSource, noOccurrence any
	noPayload := []byte{}
	_, err = s.db.Exec(ctx, "upsert_dead_row",
		key.Consumer, key.MessageID, topic, noPayload, noMetadata, noError, noAttempts, key.Tenant, noIdempotencyKey,
		noDigest, noOrderingKey, noContentType, noSource, noOccurrence)
	if err != nil {
		return 0, err
	}

	seq, _, err = s.Find(ctx, key.Consumer, key.MessageID)
	return seq, err
}
