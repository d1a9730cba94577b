package outboxstore

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// This file contains the steps of Append, in the order in which they run. Append inserts all envelopes first. The
// insert skips duplicates, so Append then reads the stored rows that those envelopes duplicate.

// appendBatch holds the state of one Append call. A slot is an envelope's index in the call's arguments.
//
// An envelope collides if the insert skips it, because a stored row has its message ID or idempotency key. A repeat is
// an envelope that has one of those keys in common with an earlier envelope in the same call.
type appendBatch struct {
	given            []Envelope       // as the caller has passed them
	envelopes        []Envelope       // with their inherited tenants and delays
	isOutbox         bool             // the topic is part of a message ID's [dedupKey], unlike in an inbox queue
	slotByDedupKey   map[dedupKey]int // see [appendBatch.firstSlotWith]
	uniqueSlots      []int            // the slots that are not repeats
	repeatOf         map[int]int      // maps the slot of each repeat to the earlier slot
	results          []Result         // indexed by slot; Outcome is zero until the result is known
	insertedDueTimes []int64          // in microseconds
}

// newAppendBatch separates the envelopes to insert from those that duplicate an earlier envelope of the
// same call.
func newAppendBatch(given, envelopes []Envelope, isOutbox bool) *appendBatch {
	b := &appendBatch{given: given, envelopes: envelopes, isOutbox: isOutbox, results: make([]Result, len(envelopes))}
	if len(envelopes) == 1 { // the common case, which needs no maps
		b.uniqueSlots = []int{0}
		return b
	}

	b.slotByDedupKey = make(map[dedupKey]int, len(envelopes))
	b.repeatOf = map[int]int{}

slots:
	for i := range envelopes {
		keys := b.dedupKeys(i)
		for _, key := range slices.Backward(keys) { // the idempotency key takes precedence
			if first, repeats := b.slotByDedupKey[key]; repeats {
				b.repeatOf[i] = first
				continue slots
			}
		}

		for _, key := range keys {
			b.slotByDedupKey[key] = i
		}

		b.uniqueSlots = append(b.uniqueSlots, i)
	}

	return b
}

// firstSlotWith returns the slot of the first envelope that has key. A batch of one envelope has no map to look in.
func (b *appendBatch) firstSlotWith(key dedupKey) (i int, ok bool) {
	if len(b.envelopes) == 1 {
		return 0, slices.Contains(b.dedupKeys(0), key)
	}
	i, ok = b.slotByDedupKey[key]
	return i, ok
}

// dedupKeys returns the deduplication keys of envelope i: its message ID and, if it has one, its
// idempotency key.
func (b *appendBatch) dedupKeys(i int) []dedupKey {
	e := &b.envelopes[i]
	if b.isOutbox {
		return e.dedupKeys(e.Topic)
	}
	return e.dedupKeys("")
}

// insert inserts the envelopes in slots, and records the results of the new rows in b. It returns the slots of the
// envelopes that collided.
//
// On databases with concurrent writers, rows are inserted in the order of their deduplication keys. Two transactions
// that inserted the same messages in opposite orders would deadlock. Sequence numbers must still follow the caller's
// order, because they decide the order of publishing. A single statement numbers its rows in the order of their field
// N. If the rows need several statements, insert reserves all the numbers first.
func (d *sqlDedup) insert(ctx context.Context, b *appendBatch, slots []int) (collided []int, err error) {
	rows, err := b.encode(ctx, slots)
	if err != nil {
		return nil, err
	}

	if d.sql.hasConcurrentWriters {
		slices.SortFunc(rows, func(x, y wireRow) int {
			return compareInsertOrder(b.dedupKeys(slots[x.N]), b.dedupKeys(slots[y.N]))
		})
	}

	chunks := splitChunks(rows)
	if d.sql.hasConcurrentWriters && len(chunks) > 1 {
		if err := d.reserveSeqs(ctx, rows); err != nil {
			return nil, err
		}
	}

	for _, chunk := range chunks {
		if err := d.insertChunk(ctx, b, chunk); err != nil {
			return nil, err
		}
	}

	return b.withoutResult(slots), nil
}

// encode converts the envelopes in slots to rows for the insert statement, in the same order. A row's N is its index
// in slots, so slots[N] finds its envelope again after the rows are sorted.
func (b *appendBatch) encode(ctx context.Context, slots []int) ([]wireRow, error) {
	rows := make([]wireRow, len(slots))
	for n, i := range slots {
		e := &b.envelopes[i]
		metadata, err := encodeMetadata(metadataToStore(ctx, e.Message))
		if err != nil {
			return nil, err
		}

		// The outbox needs a suffix to tell a nil payload from an empty one. The inbox
		// records that difference in its row header.
		if b.isOutbox {
			metadata += sqlqueue.PayloadSuffix(e.Message.Payload)
		}

		rows[n] = encodeRow(e, metadata)
		rows[n].N = n
		if !b.isOutbox {
			rows[n].Digest = e.digest()
		}
	}

	return rows, nil
}

// chunkRows and chunkBytes limit the size of one insert statement. They balance throughput against
// the server's memory use.
const (
	chunkRows  = 1000
	chunkBytes = 4 << 20
)

// splitChunks splits rows into chunks, one per statement, and sets each row's Place within its chunk.
func splitChunks(rows []wireRow) (chunks [][]wireRow) {
	from := 0
	size := 0
	for i := range rows {
		rowSize := len(rows[i].payload) + len(rows[i].Metadata)
		tooManyRows := i-from == chunkRows
		tooManyBytes := i > from && size+rowSize > chunkBytes // a single row may exceed the limit
		if tooManyRows || tooManyBytes {
			chunks = append(chunks, rows[from:i])
			from = i
			size = 0
		}

		rows[i].Place = i - from
		size += rowSize
	}

	return append(chunks, rows[from:])
}

// reserveSeqs reserves sequence numbers and assigns them to rows in the caller's order.
func (d *sqlDedup) reserveSeqs(ctx context.Context, rows []wireRow) error {
	numbers, err := sqlrun.All(ctx, d.db, "reserve_numbers", []any{len(rows)}, sqlrun.Column[int64])
	if err != nil {
		return err
	}
	if len(numbers) != len(rows) {
		return fmt.Errorf("the database reserved %d sequence numbers, expected %d", len(numbers), len(rows))
	}

	slices.Sort(numbers)
	for i := range rows {
		rows[i].Seq = &numbers[rows[i].N]
	}

	return nil
}

// insertChunk inserts rows with one statement and records the results of the new rows.
func (d *sqlDedup) insertChunk(ctx context.Context, b *appendBatch, rows []wireRow) error {
	encode := d.sql.encodeMany

	// The statement for a single row is cheaper, but has no argument for a reserved sequence number.
	if len(rows) == 1 && rows[0].Seq == nil {
		encode = d.sql.encodeSingle
	}

	statement, args, payloads, err := encode(d.queue, formatLockTimeout(d.table.limits.lockWait), rows)
	if err != nil {
		return err
	}

	// A message in an inbox queue also needs a row in inbox_messages. If the database cannot write both tables in one
	// statement, insertInboxRows inserts those rows first. Otherwise it names no statement, and Run does nothing.
	if err := d.db.Run(ctx, d.sql.insertInboxRows, args...); err != nil {
		return err
	}

	if payloads != nil {
		// The payloads come last, because a further argument could make the driver copy its buffer.
		args = append(args, payloads)
	}

	return d.db.Each(ctx, statement, args, func(scan sqlrun.Scan) error {
		// The statement returns one row. Its second column exists only so that the statement restores the
		// transaction's lock timeout, and its value is not needed.
		var inserted, restoredLockTimeout *string
		if err := scan(&inserted, &restoredLockTimeout); err != nil {
			return err
		}

		if inserted == nil { // every row was a duplicate
			return nil
		}
		return b.recordInserted(*inserted)
	})
}

func formatLockTimeout(d time.Duration) string { return fmt.Sprintf("%dms", d.Milliseconds()) }

// recordInserted records the results and due times of newly inserted rows. inserted is a JSON array of [seq, topic, id,
// due] arrays. The statement does not return slots, so each row is matched to its envelope by topic and ID. For an
// inbox queue, the returned topic is empty, like the scope of the envelope's key.
func (b *appendBatch) recordInserted(inserted string) error {
	var rows []insertedRow
	if err := json.Unmarshal([]byte(inserted), &rows); err != nil {
		return err
	}

	for _, row := range rows {
		i, ok := b.firstSlotWith(dedupKey{kind: "id", scope: row.topic, value: row.id})
		if !ok {
			return fmt.Errorf("the insert returned row %d, which matches no envelope", row.seq)
		}

		b.results[i] = Result{Outcome: Enqueued, Envelope: b.envelopes[i], Seq: row.seq}
		b.insertedDueTimes = append(b.insertedDueTimes, row.due)
	}

	return nil
}

// withoutResult returns those of slots that have no result yet.
func (b *appendBatch) withoutResult(slots []int) []int {
	var unresolved []int
	for _, i := range slots {
		if b.results[i].Outcome == 0 {
			unresolved = append(unresolved, i)
		}
	}
	return unresolved
}

// resolveCollisions reads the stored rows that the envelopes in collided have collided with, and records the results
// of those envelopes. It returns the slots for which no row was found, which the caller must insert again. In an
// inbox queue, it can also delete inbox rows whose lease has expired.
func (d *sqlDedup) resolveCollisions(ctx context.Context, b *appendBatch, collided []int) (toInsertAgain []int, err error) {
	for part := range slices.Chunk(collided, chunkRows) {
		list := b.wireDedupKeys(part)

		// In an inbox queue, the collision may be with an inbox row that an unfinished delivery left, and whose lease
		// has expired. This statement deletes such rows, so that find returns nothing and the next insert succeeds.
		// Run does nothing if the dialect has no such statement.
		if err := d.db.Run(ctx, d.sql.deleteExpiredInboxRows, d.queue.WithName(list)...); err != nil {
			return nil, err
		}

		if err := d.findKnownRows(ctx, list, b.recordKnown); err != nil {
			return nil, err
		}
		if err := d.compareWithEditOriginals(ctx, b, part); err != nil {
			return nil, err
		}
	}

	return b.withoutResult(collided), nil
}

// wireDedupKeys returns the argument with which a statement looks up the envelopes in slots.
func (b *appendBatch) wireDedupKeys(slots []int) string {
	wanted := make([]wireDedupKeys, len(slots))
	for n, i := range slots {
		e := &b.envelopes[i]
		wanted[n] = wireDedupKeys{
			N:      i,
			Topic:  e.Topic,
			ID:     e.Message.UUID,
			Tenant: e.Tenant,
			Key:    nilIfEmpty(e.IdempotencyKey),
		}
	}

	return sqlrun.JSON(wanted)
}

// findKnownRows calls found with the N and the stored message of each entry of list that matches one. list is a JSON
// array of [wireDedupKeys].
func (d *sqlDedup) findKnownRows(ctx context.Context, list string, found func(n int, row knownRow)) error {
	return d.db.Each(ctx, "find_duplicates", d.queue.WithName(list), func(scan sqlrun.Scan) error {
		var n int
		var columns sqlqueue.MessageColumns
		var row knownRow
		var edited bool

		dest := append([]any{&n}, columns.Dest()...)
		dest = append(dest, &row.canceled, &row.erased)
		if !d.queue.IsOutbox() {
			dest = append(dest, &row.digest, &edited)
		}
		if err := scan(dest...); err != nil {
			return err
		}

		row.seq = columns.Seq
		envelope, _ := d.queue.Decode(&columns) // a decoding error is reported when the row is published
		row.envelope = envelopeOfRow(envelope)

		// The outbox stores no digest, and neither did earlier releases of the inbox.
		hasFirstContent := row.seq != 0 && !row.erased && !edited
		if row.digest == 0 && hasFirstContent {
			row.digest = row.envelope.digest()
		}

		found(n, row)
		return nil
	})
}

// compareWithEditOriginals corrects the result of each envelope in slots that repeats an outbox message as it was
// before an edit. It runs no statement unless there is a conflict.
func (d *sqlDedup) compareWithEditOriginals(ctx context.Context, b *appendBatch, slots []int) error {
	var wanted []wireDedupKeys
	for _, i := range slots {
		if b.mayRepeatEditOriginal(i) {
			storedID := b.results[i].Envelope.Message.UUID
			wanted = append(wanted, wireDedupKeys{N: i, Topic: b.editOriginalTopic(i), ID: storedID})
		}
	}
	if len(wanted) == 0 {
		return nil
	}

	return d.findKnownRows(ctx, sqlrun.JSON(wanted), b.compareWithEditOriginal)
}

// repeatedCollisionError returns the error for an append that repeatedly collided with rows that it could not find.
//
// One cause is a sequence that has fallen behind the table, as after a move by logical replication. It issues numbers
// that are in use, so an insert collides with the row of an unrelated message. The statement "is_sequence_behind"
// checks for that, and table.usesSequence is true if the dialect has that statement.
func (d *sqlDedup) repeatedCollisionError(ctx context.Context) error {
	if !d.table.usesSequence {
		return errCollidingRowsDeleted
	}

	var behind *bool
	if err := d.db.Each(ctx, "is_sequence_behind", nil, func(scan sqlrun.Scan) error { return scan(&behind) }); err != nil {
		return fmt.Errorf("%w: %w", errCollidingRowsDeleted, err)
	}

	if behind != nil && *behind {
		return fmt.Errorf("outboxstore: append: %w", d.table.staleSequenceError())
	}

	return errCollidingRowsDeleted
}
