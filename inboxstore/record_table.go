package inboxstore

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// storedTable reads and changes single rows of inbox_stored. Its methods run in the transaction of ctx.
type storedTable struct {
	db *sqlrun.Runner
}

// newStoredTable returns the table whose statements db runs.
func newStoredTable(db *sqlrun.Runner) *storedTable { return &storedTable{db: db} }

// findRecord returns the number and state of a message's row in one queue. The state is "" if there is no row.
func (s *storedTable) findRecord(ctx context.Context, queue, id string) (seq int64, state string, err error) {
	_, err = s.db.Row(ctx, "find_stored_row", []any{queue, id}, &seq, &state)
	return seq, state, err
}

// readRecord returns the message in row seq with its payload, or nil. It does not lock the row.
func (s *storedTable) readRecord(ctx context.Context, seq int64) (*record, error) {
	r := &record{seq: seq}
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

// readInQueue returns the message that has the given ID in one queue, or nil.
func (s *storedTable) readInQueue(ctx context.Context, queue, id string) (*record, error) {
	seq, state, err := s.findRecord(ctx, queue, id)
	if state == "" {
		return nil, err
	}

	r, err := s.readRecord(ctx, seq)
	if r == nil || r.queue != queue || r.key.MessageID != id { // the row can have moved between the two reads
		return nil, err
	}

	return r, nil
}

// readRetryingOrDead returns the retrying or dead message with the ID of r, or nil.
func (s *storedTable) readRetryingOrDead(ctx context.Context, r *record) (*record, error) {
	// Between the two reads, a replay can give the row a new number. A second round then looks it up again.
	for range 2 {
		seq, _, err := s.findRetryingOrDead(ctx, r)
		if seq == 0 {
			return nil, err
		}

		known, err := s.readRecord(ctx, seq)
		if err != nil {
			return nil, err
		}
		if known != nil && known.key.MessageID == r.key.MessageID {
			return known, nil
		}
	}

	return nil, nil
}

// findRetryingOrDead returns the sequence number and state of the retrying or dead row that has the message
// ID of r, or 0 if there is none.
func (s *storedTable) findRetryingOrDead(ctx context.Context, r *record) (seq int64, state string, err error) {
	seq, state, err = s.findRecord(ctx, r.queue, r.key.MessageID)
	if err != nil {
		return seq, state, err
	}
	if state != "" {
		return seq, state, nil
	}

	// r.queue is the retry queue. Dead rows are in the main queue, which has the consumer's name.
	seq, state, err = s.findRecord(ctx, r.key.Consumer, r.key.MessageID)
	if state != storedDead {
		return 0, "", err
	}
	return seq, state, nil
}

// findUnprocessed returns the unprocessed row with the given ID in a consumer's main queue, or nil. The record has only
// its number, state, ID, message and origin.
func (s *storedTable) findUnprocessed(ctx context.Context, consumer, id string) (*record, error) {
	r := record{key: inbox.Key{Consumer: consumer, MessageID: id}}
	var payload []byte
	found, err := s.db.Row(ctx, "find_unprocessed", []any{consumer, id}, &r.seq, &r.state, &payload, &r.rawMetadata)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}

	r.message, r.origin = rowformat.Parse(consumer, id, payload, r.rawMetadata)
	return &r, nil
}

// lockRow locks and loads row lease.Seq, without its payload. If lease has a token (lease.Receipt), the row's token must
// match it. If it has none, the row must not have an unexpired lease. The result is nil if that condition fails or the
// row does not exist.
func (s *storedTable) lockRow(ctx context.Context, lease storage.Lease) (*record, error) {
	r := &record{seq: lease.Seq}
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

// lockUnleased locks and loads row seq, without its payload. It returns nil if the row is gone or has an unexpired lease.
func (s *storedTable) lockUnleased(ctx context.Context, seq int64) (*record, error) {
	return s.lockRow(ctx, storage.Lease{Seq: seq})
}

// lockRows locks the rows with the given numbers, except those with an unexpired lease. It returns them without their
// payloads, in order of their numbers.
//
// wait limits the wait for a lock, because a hung handler lets its lease expire while its open transaction keeps the row
// locked indefinitely.
func (s *storedTable) lockRows(ctx context.Context, seqs []int64, wait time.Duration) (records []*record, err error) {
	err = s.db.Each(ctx, "lock_stored_rows", []any{seqList(seqs...), lockTimeout(wait)}, func(scan sqlrun.Scan) error {
		r := new(record)
		if err := scan(append([]any{&r.seq}, r.lockScanDest()...)...); err != nil {
			return err
		}

		r.decode()
		records = append(records, r)
		return nil
	})

	slices.SortFunc(records, func(a, b *record) int { return cmp.Compare(a.seq, b.seq) })
	return records, err
}

// deleteInQueue deletes the rows with the given ID from one queue, and reports whether there were any.
func (s *storedTable) deleteInQueue(ctx context.Context, queue, id string) (deleted bool, err error) {
	n, err := s.db.Exec(ctx, "delete_stored_row_by_id", queue, id)
	return n > 0, err
}

// deleteRow deletes row seq.
func (s *storedTable) deleteRow(ctx context.Context, seq int64) error {
	_, err := s.db.Exec(ctx, "delete_stored_row", seq)
	return err
}

// deleteDead deletes those of the rows that are dead, and returns the consumer of each.
func (s *storedTable) deleteDead(ctx context.Context, seqs ...int64) (consumers []string, err error) {
	return queryConsumers(ctx, s.db, "discard_dead", seqList(seqs...))
}

// listQueues returns the names of the queues that have rows.
func (s *storedTable) listQueues(ctx context.Context) ([]string, error) {
	return queryConsumers(ctx, s.db, "list_queues")
}

// markMustRun sets must_run in the row with the given ID, if mustRun or the message's failure count requires that. If
// leaseToken is not empty, the row must have that token.
func (s *storedTable) markMustRun(ctx context.Context, queue, id, leaseToken string, mustRun bool) error {
	_, err := s.db.Exec(ctx, "set_must_run", queue, id, leaseToken, mustRun)
	return err
}

// clearBacklogKey lets the rest of a paused backlog overtake a message, if the message is part of one. The
// messages that a pause has stored stay in order under a generated ordering key, and clearBacklogKey removes that
// key; see [rowformat.BacklogKey].
func (s *storedTable) clearBacklogKey(ctx context.Context, consumer, id string) (err error) {
	_, err = s.db.Exec(ctx, "leave_backlog", rowformat.RetryQueue(consumer), id, rowformat.BacklogKeyPrefix)
	return err
}

// relabel saves the message ID, the delivery header and the error of r, whose row the caller has locked.
func (s *storedTable) relabel(ctx context.Context, r *record, escape escapeFunc) error {
	_, err := s.db.Exec(ctx, "relabel_stored_row", r.seq, r.key.MessageID, escape(r.metadata()), nullable(escape(r.lastError.String)))
	return err
}

// upsertDead writes r as a dead row of the consumer's main queue, over any row with its ID.
func (s *storedTable) upsertDead(ctx context.Context, r *record, escape escapeFunc) error {
	key := r.key
	r.origin.Invalid = "" // only a retry needs this note that the message has no valid ID

	metadata := rowformat.Encode(key.Consumer, key.MessageID, r.message, r.origin)

	var occurredAt any
	if !r.occurredAt.IsZero() {
		occurredAt = r.occurredAt.UnixMicro()
	}

	_, err := s.db.Exec(ctx, "upsert_dead_row",
		key.Consumer, key.MessageID, escape(r.topic), r.payload(), escape(metadata),
		escape(r.lastError.String), r.attempts, key.Tenant, nullable(key.IdempotencyKey), knownid.Arg(key.Digest),
		nullable(r.orderingKey), nullable(r.contentType), nullable(r.source), occurredAt)
	return err
}

// copyIDs returns the IDs of the "ID#DIGEST" rows that hold copies of the message with the given ID, in both queues of
// the consumer.
func (s *storedTable) copyIDs(ctx context.Context, consumer, id string) (ids []string, err error) {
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

// consumersOf returns the sorted, distinct consumers for values of inbox_stored's consumer column. That column also
// holds the names of retry queues and of the originals of edited messages, which have suffixes. It overwrites queues.
func consumersOf(queues []string) []string {
	for i, queue := range queues {
		queues[i], _ = rowformat.OriginalOwner(rowformat.Consumer(queue))
	}

	slices.Sort(queues)
	return slices.Compact(queues)
}

// insertEmptyDead stores a dead row without content in the main queue of key.Consumer, and returns its number. The row
// gets the ID and tenant of key.
func (s *storedTable) insertEmptyDead(ctx context.Context, key inbox.Key, topic string) (seq int64, err error) {
	const (
		noMetadata = "{}"
		noError    = ""
		noAttempts = 0
	)

	// The statement upsert_dead_row inserts the dead row into inbox_stored. It does not return the number, so
	// findRecord reads it.
	var noIdempotencyKey, noDigest, noOrderingKey, noContentType, noSource, noOccurrence any
	noPayload := []byte{}
	_, err = s.db.Exec(ctx, "upsert_dead_row",
		key.Consumer, key.MessageID, topic, noPayload, noMetadata, noError, noAttempts, key.Tenant, noIdempotencyKey,
		noDigest, noOrderingKey, noContentType, noSource, noOccurrence)
	if err != nil {
		return 0, err
	}

	seq, _, err = s.findRecord(ctx, key.Consumer, key.MessageID)
	return seq, err
}
