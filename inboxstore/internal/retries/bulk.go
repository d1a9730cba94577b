package retries

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// This file implements the transitions Replay and GiveUp. Both take a page of messages,
// and a single message is a page of one. A page has the same result as changing its messages one by one, in order of
// their row numbers. An intake's inbox rows are changed one at a time.
//
// Here an accepted message is one that Accept stored, which has an inbox row unless it is dead. A retry is a
// broker's message in the retry queue, which has none.

// RecordJSON is the JSON form of a row in the statements for a page. The statements read IDs and keys
// from the row, because JSON cannot hold invalid UTF-8, which another program may have stored.
type RecordJSON struct {
	Seq      int64  `json:"seq"`
	Keyed    int    `json:"keyed"`  // 1 if the row's idempotency key counts
	Broker   int    `json:"broker"` // 1 if the message came from a broker
	Metadata string `json:"metadata,omitempty"`
}

// toRecordJSON returns the JSON form of r, without metadata. The statements use the idempotency key only if
// [record.Record.ConfirmedKey] has it, because an unconfirmed key may be wrong.
func toRecordJSON(r *record.Record) RecordJSON {
	w := RecordJSON{Seq: r.Seq}
	if r.ConfirmedKey().IdempotencyKey != "" {
		w.Keyed = 1
	}
	if r.Origin.Broker {
		w.Broker = 1
	}
	return w
}

func recordsJSON(records []*record.Record) []RecordJSON {
	rows := make([]RecordJSON, len(records))
	for i, r := range records {
		rows[i] = toRecordJSON(r)
	}
	return rows
}

// execRecords runs a statement for a page, unless there are no rows. The first argument of the statement is rows, as
// JSON, and args follow it.
func (s *Transitions) execRecords(ctx context.Context, name string, rows []RecordJSON, args ...any) (err error) {
	if len(rows) > 0 {
		_, err = s.db.Exec(ctx, name, append([]any{sqlrun.JSON(rows)}, args...)...)
	}
	return err
}

// eachRecord is like execRecords for a statement that returns rows.
func (s *Transitions) eachRecord(
	ctx context.Context,
	name string,
	rows []RecordJSON,
	fn func(sqlrun.Scan) error,
) error {
	if len(rows) == 0 {
		return nil
	}
	return s.db.Each(ctx, name, []any{sqlrun.JSON(rows)}, fn)
}

// InsertInboxRows inserts an inbox row for each stored row, in the given order. It skips a row that conflicts with an
// existing inbox row, and returns the consumer and message ID of the inserted rows.
func (s *Transitions) InsertInboxRows(ctx context.Context, rows []RecordJSON) (inserted []inbox.Key, err error) {
	err = s.eachRecord(ctx, "insert_inbox_rows_of_stored", rows, func(scan sqlrun.Scan) error {
		var key inbox.Key
		if err := scan(&key.Consumer, &key.MessageID); err != nil {
			return err
		}

		inserted = append(inserted, key)
		return nil
	})
	return inserted, err
}

// lockPage locks the stored rows with the given numbers, except those with an unexpired lease. It returns the rows
// for which keep is true, in order of their numbers.
func (s *Transitions) lockPage(ctx context.Context, seqs []int64, keep func(*record.Record) bool) ([]*record.Record, error) {
	records, err := s.records.LockAll(ctx, seqs, s.lockWait)
	return slices.DeleteFunc(records, func(r *record.Record) bool { return !keep(r) }), err
}

// neighbors describes the other rows that have the ID or confirmed idempotency key of a stored message.
type neighbors struct {
	inboxState   string // "" if there is no inbox row
	inOtherQueue bool   // the consumer's other queue has a row with the ID
}

// findNeighbors returns the neighbors of records by row number. If both the ID and the key have an inbox row, the key's
// row decides the state, unless the ID's row is processed or accepted.
func (s *Transitions) findNeighbors(ctx context.Context, records []*record.Record) (map[int64]neighbors, error) {
	found := make(map[int64]neighbors, len(records))
	err := s.eachRecord(ctx, "read_inbox_states_of_stored", recordsJSON(records), func(scan sqlrun.Scan) error {
		var seq int64
		var byID, byKey *string
		var n neighbors
		if err := scan(&seq, &byID, &byKey, &n.inOtherQueue); err != nil {
			return err
		}

		n.inboxState = inboxtx.Deref(byID)
		if byKey != nil && !dedup.IsProcessedOrAccepted(n.inboxState) {
			n.inboxState = *byKey
		}
		found[seq] = n
		return nil
	})
	return found, err
}

// moveThoseWithTakenIDs calls moveIfIDTaken for each of the dead records that has a neighbor. It returns the records to
// replay, and the states of their inbox rows by row number.
func (s *Transitions) moveThoseWithTakenIDs(ctx context.Context, records []*record.Record) ([]*record.Record, map[int64]string, error) {
	found, err := s.findNeighbors(ctx, records)
	if err != nil {
		return nil, nil, err
	}

	var remaining []*record.Record
	states := make(map[int64]string, len(records))
	for _, r := range records {
		n := found[r.Seq]
		if !dedup.IsProcessedOrAccepted(n.inboxState) && !n.inOtherQueue {
			remaining = append(remaining, r)
			states[r.Seq] = n.inboxState
			continue
		}

		current, err := s.moveIfIDTaken(ctx, r.Seq)
		if err != nil {
			return nil, nil, err
		}
		if current == nil {
			continue
		}

		remaining = append(remaining, current)

		// The neighbors of a moved row are those of its former ID.
		hasMoved := current.Key.MessageID != r.Key.MessageID
		if !hasMoved && !current.AwaitsFinalKey {
			states[r.Seq] = n.inboxState
		}
	}

	return remaining, states, nil
}

// identitySet holds the message IDs and idempotency keys of the earlier rows of a page.
type identitySet map[dedup.Identity]bool

func (set identitySet) add(ids ...dedup.Identity) {
	for _, id := range ids {
		set[id] = true
	}
}

func (set identitySet) hasAny(ids ...dedup.Identity) bool {
	return slices.ContainsFunc(ids, func(id dedup.Identity) bool { return set[id] })
}

// Replay makes the dead messages among seqs pending again, deletes their failure counts, and returns the consumer of
// each replayed row. A broker's message moves to the retry queue, and any other message is accepted again. A message
// stays dead if it would be a duplicate.
//
// It uses a fixed number of statements, except for intakes, taken IDs and the rows that it must try again.
func (s *Transitions) Replay(ctx context.Context, seqs []int64) (consumers []string, err error) {
	records, err := s.lockPage(ctx, seqs, func(r *record.Record) bool { return r.State == record.Dead })
	if err != nil {
		return nil, err
	}

	records, states, err := s.moveThoseWithTakenIDs(ctx, records)
	if err != nil {
		return nil, err
	}

	chosen, accepted, duplicates, err := s.chooseReplays(ctx, records, states)
	if err != nil {
		return nil, err
	}

	// An accepted message needs its inbox row again. The statement skips a message whose ID or idempotency key already
	// has one.
	if len(accepted) > 0 {
		if _, err := s.db.Exec(ctx, "insert_replayed_inbox_rows", inboxtx.SeqList(accepted...), inboxtx.LockTimeout(s.lockWait)); err != nil {
			return nil, err
		}
	}

	// replay_stored_rows makes the rows due now, resets their attempts, and gives them new numbers. It returns the new
	// number and the queue of each. It skips an accepted message that got no inbox row, and a broker's message whose ID
	// is already in the retry queue.
	var requeued []RecordJSON
	err = s.eachRecord(ctx, "replay_stored_rows", recordsJSON(chosen), func(scan sqlrun.Scan) error {
		var row RecordJSON
		var queue string
		err := scan(&row.Seq, &queue)
		requeued = append(requeued, row)
		consumers = append(consumers, rowformat.Consumer(queue))
		return err
	})
	if err != nil {
		return consumers, err
	}

	if err := s.execRecords(ctx, "delete_failure_counts_of_stored", requeued); err != nil {
		return consumers, err
	}

	// All chosen rows were replayed, so their duplicates stay dead.
	if len(requeued) == len(chosen) {
		return consumers, nil
	}

	// Delete the intakes' inbox rows that were inserted above for the messages that have stayed dead.
	if err := s.deleteIntakeRowsOfDead(ctx, chosen...); err != nil {
		return nil, err
	}

	if len(duplicates) == 0 {
		return consumers, nil
	}

	// Some rows have stayed dead, for example after a race, so their duplicates can be replayed instead. The recursion
	// ends, because each round leaves out the rows that it has chosen.
	more, err := s.Replay(ctx, duplicates)
	return append(consumers, more...), err
}

// chooseReplays returns the dead records that can be replayed, and restores their inbox rows in their intakes. states
// is from moveThoseWithTakenIDs. accepted holds the numbers of the chosen rows that need new inbox rows. duplicates
// holds those of the rows whose ID or idempotency key is taken by an earlier row, or in their intake.
func (s *Transitions) chooseReplays(
	ctx context.Context,
	records []*record.Record,
	states map[int64]string,
) (chosen []*record.Record, accepted, duplicates []int64, err error) {
	usedIdentities := identitySet{}
	for _, r := range records {
		// The message stays dead if a processed or accepted message has its ID or key. A leased inbox row stops only
		// an accepted message, which needs an inbox row now. A broker's message is deduplicated on delivery.
		state := states[r.Seq]
		blockedByLease := state == dedup.Leased && !r.Origin.Broker
		if dedup.IsProcessedOrAccepted(state) || blockedByLease {
			continue
		}

		ids := dedup.Identities(r.ConfirmedKey())
		if usedIdentities.hasAny(ids...) {
			duplicates = append(duplicates, r.Seq)
			continue
		}

		if r.Origin.Broker { // the message gets no inbox row, so it takes only its ID, ids[0], and not its key
			usedIdentities.add(ids[0])
			chosen = append(chosen, r)
			continue
		}

		// A message that came through an intake needs its inbox row there again too.
		restored, err := s.intakes.RestoreInboxRow(ctx, r.Origin.Intake)
		if err != nil {
			return nil, nil, nil, err
		}
		if !restored {
			duplicates = append(duplicates, r.Seq)
			continue
		}

		usedIdentities.add(ids...)
		chosen = append(chosen, r)
		accepted = append(accepted, r.Seq)
	}

	return chosen, accepted, duplicates, nil
}

// Discard deletes the dead messages among seqs together with their stored successes, and returns the consumer of each.
func (s *Transitions) Discard(ctx context.Context, seqs []int64) (consumers []string, err error) {
	records, err := s.lockPage(ctx, seqs, func(r *record.Record) bool { return r.State == record.Dead })
	if err != nil {
		return nil, err
	}

	consumers, err = s.records.DeleteDead(ctx, seqs...)
	if err != nil {
		return nil, err
	}

	return consumers, s.hooks.ForgetSuccesses(ctx, records)
}

// GiveUp marks the messages among seqs as dead that [canGiveUp] accepts, deletes their failure counts, and
// returns the consumer of each changed row. It uses a fixed number of statements, except for intakes and large metadata.
//
// A row whose ID or idempotency key is also in use elsewhere needs a comparison, which can end in a rollback. rest holds
// the numbers of such rows, and the caller must pass each to GiveUp again, alone and in a new transaction. For a page
// of one, rest is empty, and the error is [inbox.ErrInFlight] if another delivery is running or has taken effect.
func (s *Transitions) GiveUp(
	ctx context.Context,
	seqs []int64,
	escape inboxtx.Escape,
) (consumers []string, rest []int64, err error) {
	records, err := s.lockPage(ctx, seqs, canGiveUp)
	if err != nil {
		return nil, nil, err
	}

	if err := s.hooks.RetainSuccesses(ctx, records...); err != nil {
		return nil, nil, err
	}

	found, err := s.findNeighbors(ctx, records)
	if err != nil {
		return nil, nil, err
	}

	var accepted, retries []*record.Record
	earlier := identitySet{}
	for _, r := range records {
		ids := dedup.Identities(r.ConfirmedKey())
		isRetry := rowformat.IsRetryQueue(r.Queue)

		// Another row with the ID can be a duplicate or a different message. The inbox row of an accepted message is
		// its own.
		n := found[r.Seq]
		needsComparison := n.inOtherQueue || (isRetry && dedup.IsProcessedOrAccepted(n.inboxState))

		switch {
		case earlier.hasAny(ids...): // giving up the earlier row deletes this row, or frees its key
			rest = append(rest, r.Seq)
		case needsComparison:
			earlier.add(ids...)
			rest = append(rest, r.Seq)
		case isRetry:
			earlier.add(ids[0]) // only the ID, because a retry has no inbox row that holds its key
			retries = append(retries, r)
		default:
			// The message is an accepted one. A dead message has no inbox row, not even in its intake.
			if err := s.intakes.DeleteInboxRow(ctx, r.Origin.Intake); err != nil {
				return nil, nil, err
			}
			earlier.add(ids...)
			accepted = append(accepted, r)
		}
	}

	// A retry has no inbox row. If one can be inserted, no other delivery has processed the message or is processing
	// it.
	inserted, free, err := s.insertInboxRows(ctx, retries)
	if err != nil {
		return nil, nil, err
	}

	dead := slices.Clone(accepted)
	for _, r := range retries {
		if free[r.Seq] {
			dead = append(dead, r)
		} else { // for example, a delivery has leased the message, and that lease may have expired
			rest = append(rest, r.Seq)
		}
	}

	if len(seqs) == 1 && len(rest) == 1 {
		r := records[0]
		if err := s.giveUpAfterComparing(ctx, r, escape); err != nil {
			return nil, nil, err
		}
		return []string{r.Key.Consumer}, nil, nil
	}

	// A dead message has no inbox row. Delete those of the accepted messages, and those inserted for the check.
	if err := s.execRecords(ctx, "delete_inbox_rows_of_stored", recordsJSON(slices.Concat(accepted, inserted))); err != nil {
		return nil, nil, err
	}

	// One statement stores one text for the rows that have no error, so the rows are grouped by that text.
	byErrorText := map[string][]*record.Record{}
	for _, r := range dead {
		text := giveUpErrorText(r)
		byErrorText[text] = append(byErrorText[text], r)
		consumers = append(consumers, r.Key.Consumer)
	}

	for _, text := range slices.Sorted(maps.Keys(byErrorText)) {
		if err := s.buryRecords(ctx, byErrorText[text], text, escape); err != nil {
			return nil, nil, err
		}
	}

	slices.Sort(rest)
	return consumers, rest, nil
}

// giveUpAfterComparing marks a locked row as dead whose ID or idempotency key is also in use elsewhere, and deletes its
// failure count. The other row can be a duplicate or a different message; see [Transitions.markDeadOrReused].
func (s *Transitions) giveUpAfterComparing(ctx context.Context, r *record.Record, escape inboxtx.Escape) error {
	// A message that has only waited, or whose first lease has expired, has no error of its own.
	r.LastError.String = cmp.Or(r.LastError.String, giveUpErrorText(r))
	if err := s.markDeadOrReused(ctx, r, escape); err != nil {
		return err
	}

	return s.failures.DeleteCount(ctx, r.Key.Consumer, r.Key.MessageID)
}

// insertInboxRows inserts the inbox rows of records with distinct message IDs, as lockUnhandled does.
// Concurrent deliveries then block until the transaction ends. The caller must delete the inbox rows of
// inserted. free holds the row numbers of the records whose ID and idempotency key had no inbox row.
func (s *Transitions) insertInboxRows(
	ctx context.Context,
	records []*record.Record,
) (inserted []*record.Record, free map[int64]bool, err error) {
	ids := make(map[*record.Record][]dedup.Identity, len(records))
	for _, r := range records {
		ids[r] = dedup.Identities(r.ConfirmedKey())
	}

	records = slices.SortedStableFunc(slices.Values(records), func(a, b *record.Record) int {
		return dedup.CompareInsertOrder(ids[a], ids[b])
	})

	// Retries can share an idempotency key, but only one inbox row can have it. The first of them, its holder, is
	// inserted with the key, and the others without it.
	rows := recordsJSON(records)
	lastIdentity := func(r *record.Record) dedup.Identity { return ids[r][len(ids[r])-1] } // the idempotency key, or else the ID
	holders := map[dedup.Identity]*record.Record{}
	for i, r := range records {
		if key := lastIdentity(r); holders[key] == nil {
			holders[key] = r
		} else {
			rows[i].Keyed = 0
		}
	}

	keys, err := s.InsertInboxRows(ctx, rows)
	if err != nil {
		return nil, nil, err
	}

	insertedIDs := identitySet{}
	for _, key := range keys {
		insertedIDs.add(dedup.Identities(key)...)
	}

	// A record is free if its own inbox row was inserted, and so was that of its key's holder. The first of a record's
	// identities is its message ID.
	free = map[int64]bool{}
	for _, r := range records {
		if insertedIDs[ids[r][0]] {
			inserted = append(inserted, r)

			keyHolder := holders[lastIdentity(r)]
			free[r.Seq] = insertedIDs[ids[keyHolder][0]]
		}
	}

	return inserted, free, nil
}

// maxBulkMetadata is the size, in bytes, at which buryRecords starts another statement. It keeps a
// statement below MySQL's max_allowed_packet.
const maxBulkMetadata = 1 << 20

// buryRecords marks locked rows as dead, after the caller has deleted their inbox rows. It also deletes their failure
// counts. It changes the records' queue and origin to match. A row without an error gets errorText.
func (s *Transitions) buryRecords(ctx context.Context, records []*record.Record, errorText string, escape inboxtx.Escape) error {
	var rows []RecordJSON
	size := 0
	for i, r := range records {
		row := RecordJSON{Seq: r.Seq}

		// A dead row is in the consumer's own queue, and the header in its metadata depends on the queue. The
		// metadata is sent only if it changes.
		r.Queue = r.Key.Consumer
		r.Origin.Invalid = "" // this error applies only while the message waits in the retry queue

		if metadata := r.Metadata(); metadata != r.RawMetadata {
			row.Metadata = escape(metadata)
		}

		rows = append(rows, row)
		size += len(row.Metadata)
		isLast := i == len(records)-1
		if size < maxBulkMetadata && !isLast {
			continue
		}

		if err := s.execRecords(ctx, "mark_stored_rows_dead", rows, errorText); err != nil {
			return err
		}

		rows = nil
		size = 0
	}

	return s.execRecords(ctx, "delete_failure_counts_of_stored", recordsJSON(records))
}

// canGiveUp reports whether an operator may mark the message as dead. r must have been locked without a lease token,
// which skips a row whose lease is current. If r is leased, its lease has therefore expired.
func canGiveUp(r *record.Record) bool {
	switch r.State {
	case record.Leased:
		// The process has crashed or hangs, so it may never store a failure. If it continues, it has lost its lease
		// token and cannot commit.
		return true
	case record.Pending:
		// An accepted message that has never failed only waits for its turn.
		return r.LastError.Valid || rowformat.IsRetryQueue(r.Queue)
	}
	return false
}

// giveUpErrorText returns the error that a give-up stores if r has none. r must satisfy [canGiveUp].
func giveUpErrorText(r *record.Record) string {
	if r.State == record.Leased {
		return expiredLeaseErrorText
	}
	return msgstate.NeverFailedText
}

// expiredLeaseErrorText is the error that GiveUp stores for a message whose lease has expired, unless it has an error.
const expiredLeaseErrorText = "given up after its lease had expired"
