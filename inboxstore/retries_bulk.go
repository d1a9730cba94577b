package inboxstore

import (
	"cmp"
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// This file implements replay and giveUp of retries_transitions.go for a page of messages, with the
// statements of bulk.sql. A page takes the same locks as its messages would individually, and has the
// same result as changing them in order of their row numbers. An intake's inbox rows are changed one at a time.
//
// Here an accepted message is one that Accept stored, which has an inbox row unless it is dead. A retry is a
// broker's message in the retry queue, which has none. In statement names, "ledger" and "unstage" refer to inbox
// rows, "forget" deletes failure counts, and "unpostpone" deletes stored rows.

// hasBulk reports whether n messages are changed with the statements of bulk.sql.
func (s *inPlaceTransitions) hasBulk(n int) bool {
	return n > 1 && s.bulk
}

// wireRecord is the JSON form of a row in the statements of bulk.sql. The statements read IDs and keys
// from the row, because JSON cannot hold invalid UTF-8, which another program may have stored.
type wireRecord struct {
	Seq      int64  `json:"seq"`
	Keyed    int    `json:"keyed"`  // 1 if the row's idempotency key counts
	Broker   int    `json:"broker"` // 1 if the message came from a broker
	Metadata string `json:"metadata,omitempty"`
}

func (r *record) wire() wireRecord {
	w := wireRecord{Seq: r.seq}
	if r.confirmedKey().IdempotencyKey != "" {
		w.Keyed = 1
	}
	if r.origin.Broker {
		w.Broker = 1
	}
	return w
}

func wireRecords(records []*record) []wireRecord {
	rows := make([]wireRecord, len(records))
	for i, r := range records {
		rows[i] = r.wire()
	}
	return rows
}

// execRecords runs a statement of bulk.sql, unless there are no rows.
func (s *inPlaceTransitions) execRecords(ctx context.Context, name string, rows []wireRecord, args ...any) (err error) {
	if len(rows) > 0 {
		_, err = s.db.Exec(ctx, name, append([]any{sqlrun.JSON(rows)}, args...)...)
	}
	return err
}

// eachRecord is like execRecords for a statement that returns rows.
func (s *inPlaceTransitions) eachRecord(
	ctx context.Context,
	name string,
	rows []wireRecord,
	fn func(sqlrun.Scan) error,
) error {
	if len(rows) == 0 {
		return nil
	}
	return s.db.Each(ctx, name, []any{sqlrun.JSON(rows)}, fn)
}

// lockPage is like lock without a lease token. It returns the rows for which keep is true, in order
// of their numbers.
func (s *inPlaceTransitions) lockPage(
	ctx context.Context,
	seqs []int64,
	keep func(*record) bool,
) (records []*record, err error) {
	err = s.db.Each(ctx, "lock_records", []any{seqList(seqs...), lockTimeout(s.dedup.lockWait)}, func(scan sqlrun.Scan) error {
		r := new(record)
		if err := scan(append([]any{&r.seq}, r.lockedColumns()...)...); err != nil {
			return err
		}

		r.decode()
		if keep(r) {
			records = append(records, r)
		}

		return nil
	})

	slices.SortFunc(records, func(a, b *record) int { return cmp.Compare(a.seq, b.seq) })
	return records, err
}

// findRecords is like [sqlDedup.find]. It returns the state of the conflicting inbox row, if any,
// by row number.
func (s *inPlaceTransitions) findRecords(ctx context.Context, records []*record) (states map[int64]string, err error) {
	states = make(map[int64]string, len(records))
	err = s.eachRecord(ctx, "find_records", wireRecords(records), func(scan sqlrun.Scan) error {
		var seq int64
		var byID, byKey *string
		err := scan(&seq, &byID, &byKey)
		states[seq] = deref(byID)
		if byKey != nil && !isProcessedOrAccepted(states[seq]) {
			states[seq] = *byKey
		}
		return err
	})
	return states, err
}

// identitySet holds the message IDs and idempotency keys of the earlier rows of a page.
type identitySet map[identity]bool

func (set identitySet) add(ids ...identity) {
	for _, id := range ids {
		set[id] = true
	}
}

func (set identitySet) hasAny(ids ...identity) bool {
	return slices.ContainsFunc(ids, func(id identity) bool { return set[id] })
}

// replayMany is like replayEach, but the number of statements does not depend on the number of
// messages.
func (s *inPlaceTransitions) replayMany(ctx context.Context, seqs []int64) (consumers []string, err error) {
	records, err := s.lockPage(ctx, seqs, func(r *record) bool { return r.state == recordDead })
	if err != nil {
		return nil, err
	}

	states, err := s.findRecords(ctx, records)
	if err != nil {
		return nil, err
	}

	// Choose the rows to replay. Accepted messages also need new inbox rows.
	var (
		wanted           []*record
		accepted, losers []int64 // a loser has the ID or idempotency key of an earlier row of the page
		taken            = identitySet{}
	)

	for _, r := range records {
		state := states[r.seq]
		if isProcessedOrAccepted(state) || (state == stateLeased && !r.origin.Broker) { // another inbox row has its ID or key
			continue
		}

		ids := identities(r.confirmedKey())
		if taken.hasAny(ids...) {
			losers = append(losers, r.seq)
			continue
		}

		if r.origin.Broker { // it gets no inbox row, so its key stays free
			taken.add(ids[0])
			wanted = append(wanted, r)
			continue
		}

		reserved, err := s.rows.intakes.reserve(ctx, r.origin.Intake)
		if err != nil {
			return nil, err
		}
		if !reserved {
			losers = append(losers, r.seq)
			continue
		}

		taken.add(ids...)
		wanted = append(wanted, r)
		accepted = append(accepted, r.seq)
	}

	if len(accepted) > 0 {
		if _, err := s.db.Exec(ctx, "replay_ledger", seqList(accepted...), lockTimeout(s.dedup.lockWait)); err != nil {
			return nil, err
		}
	}

	var requeued []wireRecord
	err = s.eachRecord(ctx, "requeue_records", wireRecords(wanted), func(scan sqlrun.Scan) error {
		var row wireRecord
		var queue string
		err := scan(&row.Seq, &queue)
		requeued = append(requeued, row)
		consumers = append(consumers, rowformat.Consumer(queue))
		return err
	})
	if err != nil {
		return consumers, err
	}

	if err := s.execRecords(ctx, "forget_records", requeued); err != nil {
		return consumers, err
	}

	// All chosen rows were replayed, so the losers are duplicates and stay dead.
	if len(requeued) == len(wanted) {
		return consumers, nil
	}

	if err := s.rows.releaseIfDead(ctx, wanted...); err != nil {
		return nil, err
	}

	// Some rows have stayed dead, for example after a race, so the rows that lost to them get their turn.
	more, err := s.replayEach(ctx, losers)
	return append(consumers, more...), err
}

// giveUpMany is like giveUp, but the number of statements does not depend on the number of messages.
// It returns the consumer of each changed row. rest holds the numbers of the rows that the caller must
// pass to giveUp, after this transaction.
func (s *inPlaceTransitions) giveUpMany(
	ctx context.Context,
	seqs []int64,
	text textFunc,
) (consumers []string, rest []int64, err error) {
	records, err := s.lockPage(ctx, seqs, (*record).canGiveUp)
	if err != nil {
		return nil, nil, err
	}

	// Only a retry can be redundant. An accepted message would find its own inbox row.
	isAccepted := func(r *record) bool { return !rowformat.IsRetryQueue(r.queue) }
	states, err := s.findRecords(ctx, slices.DeleteFunc(slices.Clone(records), isAccepted))
	if err != nil {
		return nil, nil, err
	}

	var accepted, retries []*record
	earlier := identitySet{}
	for _, r := range records {
		ids := identities(r.confirmedKey())
		switch {
		case earlier.hasAny(ids...): // giving up the earlier row deletes this row, or frees its key
			rest = append(rest, r.seq)
		case isProcessedOrAccepted(states[r.seq]): // the retry is redundant, and is skipped
		case rowformat.IsRetryQueue(r.queue):
			earlier.add(ids[0])
			retries = append(retries, r)
		default:
			if err := s.rows.intakes.release(ctx, r.origin.Intake); err != nil {
				return nil, nil, err
			}
			earlier.add(ids...)
			accepted = append(accepted, r)
		}
	}

	// A retry has no inbox row. Inserting one shows that no other delivery has or is processing the message.
	inserted, free, err := s.beginRecords(ctx, retries)
	if err != nil {
		return nil, nil, err
	}

	dead := slices.Clone(accepted)
	for _, r := range retries {
		if free[r.seq] {
			dead = append(dead, r)
		} else { // for example, a delivery has leased the message, and that lease may have expired
			rest = append(rest, r.seq)
		}
	}

	if err := s.execRecords(ctx, "unstage_records", wireRecords(slices.Concat(accepted, inserted))); err != nil {
		return nil, nil, err
	}

	for _, r := range dead {
		consumers = append(consumers, r.key.Consumer)
	}

	slices.Sort(rest)
	return consumers, rest, s.buryRecords(ctx, dead, text)
}

// beginRecords inserts the inbox rows of records with distinct message IDs, as requireUnhandled does.
// Concurrent deliveries then block until the transaction ends. The caller must delete the inbox rows of
// inserted. free holds the row numbers of the records whose ID and idempotency key had no inbox row.
func (s *inPlaceTransitions) beginRecords(
	ctx context.Context,
	records []*record,
) (inserted []*record, free map[int64]bool, err error) {
	ids := make(map[*record][]identity, len(records))
	for _, r := range records {
		ids[r] = identities(r.confirmedKey())
	}

	records = slices.SortedStableFunc(slices.Values(records), func(a, b *record) int {
		return byIdentity(ids[a], ids[b])
	})

	// Retries can share an idempotency key. The first of them inserts it for all.
	rows := wireRecords(records)
	lastIdentity := func(r *record) identity { return ids[r][len(ids[r])-1] } // the idempotency key, or else the ID
	holders := map[identity]*record{}
	for i, r := range records {
		if key := lastIdentity(r); holders[key] == nil {
			holders[key] = r
		} else {
			rows[i].Keyed = 0
		}
	}

	fresh := identitySet{}
	err = s.eachRecord(ctx, "begin_records", rows, func(scan sqlrun.Scan) error {
		var key inbox.Key
		err := scan(&key.Consumer, &key.MessageID)
		fresh.add(identities(key)...)
		return err
	})

	free = map[int64]bool{}
	for _, r := range records {
		if fresh[ids[r][0]] {
			inserted = append(inserted, r)

			keyHolder := holders[lastIdentity(r)]
			free[r.seq] = fresh[ids[keyHolder][0]]
		}
	}

	return inserted, free, err
}

// maxBulkMetadata is the size, in bytes, at which buryRecords starts another statement. It keeps a
// statement below MySQL's max_allowed_packet.
const maxBulkMetadata = 1 << 20

// buryRecords completes markDead for locked rows that have no inbox row, and deletes their failure
// records.
func (s *inPlaceTransitions) buryRecords(ctx context.Context, records []*record, text textFunc) error {
	all := wireRecords(records)
	if err := s.execRecords(ctx, "unpostpone_records", all); err != nil {
		return err
	}

	var rows []wireRecord
	size := 0
	for i, r := range records {
		row := wireRecord{Seq: r.seq}

		// A dead row is in the consumer's own queue, and the header in its metadata depends on the queue. The
		// metadata is sent only if it changes.
		r.queue = r.key.Consumer
		r.origin.Invalid = ""

		if metadata := r.metadata(); metadata != r.rawMetadata {
			row.Metadata = text(metadata)
		}

		rows = append(rows, row)
		size += len(row.Metadata)
		if size < maxBulkMetadata && i < len(records)-1 {
			continue
		}

		if err := s.execRecords(ctx, "bury_records", rows, blockedErrorText); err != nil {
			return err
		}

		rows = nil
		size = 0
	}

	return s.execRecords(ctx, "forget_records", all)
}
