package inboxstore

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// This file implements the transitions replay and giveUp, with the statements of bulk.sql. Both take a page of messages,
// and a single message is a page of one. A page has the same result as changing its messages one by one, in order of
// their row numbers. An intake's inbox rows are changed one at a time.
//
// Here an accepted message is one that Accept stored, which has an inbox row unless it is dead. A retry is a
// broker's message in the retry queue, which has none.

// recordJSON is the JSON form of a row in the statements of bulk.sql. The statements read IDs and keys
// from the row, because JSON cannot hold invalid UTF-8, which another program may have stored.
type recordJSON struct {
	Seq      int64  `json:"seq"`
	Keyed    int    `json:"keyed"`  // 1 if the row's idempotency key counts
	Broker   int    `json:"broker"` // 1 if the message came from a broker
	Metadata string `json:"metadata,omitempty"`
}

// toRecordJSON returns the JSON form of r, without metadata. The statements use the idempotency key only if
// [record.confirmedKey] has it, because an unconfirmed key may be wrong.
func toRecordJSON(r *record) recordJSON {
	w := recordJSON{Seq: r.seq}
	if r.confirmedKey().IdempotencyKey != "" {
		w.Keyed = 1
	}
	if r.origin.Broker {
		w.Broker = 1
	}
	return w
}

func recordsJSON(records []*record) []recordJSON {
	rows := make([]recordJSON, len(records))
	for i, r := range records {
		rows[i] = toRecordJSON(r)
	}
	return rows
}

// execRecords runs a statement of bulk.sql, unless there are no rows. The first argument of the statement is rows, as
// JSON, and args follow it.
func (s *sqlRetries) execRecords(ctx context.Context, name string, rows []recordJSON, args ...any) (err error) {
	if len(rows) > 0 {
		_, err = s.db.Exec(ctx, name, append([]any{sqlrun.JSON(rows)}, args...)...)
	}
	return err
}

// eachRecord is like execRecords for a statement that returns rows.
func (s *sqlRetries) eachRecord(
	ctx context.Context,
	name string,
	rows []recordJSON,
	fn func(sqlrun.Scan) error,
) error {
	if len(rows) == 0 {
		return nil
	}
	return s.db.Each(ctx, name, []any{sqlrun.JSON(rows)}, fn)
}

// lockPage locks the stored rows with the given numbers, except those with an unexpired lease. It returns the rows
// for which keep is true, in order of their numbers.
func (s *sqlRetries) lockPage(ctx context.Context, seqs []int64, keep func(*record) bool) ([]*record, error) {
	records, err := s.records.lockRows(ctx, seqs, s.dedup.lockWait)
	return slices.DeleteFunc(records, func(r *record) bool { return !keep(r) }), err
}

// neighbors describes the other rows that have the ID or confirmed idempotency key of a stored message.
type neighbors struct {
	inboxState   string // "" if there is no inbox row
	inOtherQueue bool   // the consumer's other queue has a row with the ID
}

// findNeighbors returns the neighbors of records by row number. If both the ID and the key have an inbox row, the key's
// row decides the state, unless the ID's row is processed or accepted.
func (s *sqlRetries) findNeighbors(ctx context.Context, records []*record) (map[int64]neighbors, error) {
	found := make(map[int64]neighbors, len(records))
	err := s.eachRecord(ctx, "read_inbox_states_of_stored", recordsJSON(records), func(scan sqlrun.Scan) error {
		var seq int64
		var byID, byKey *string
		var n neighbors
		if err := scan(&seq, &byID, &byKey, &n.inOtherQueue); err != nil {
			return err
		}

		n.inboxState = deref(byID)
		if byKey != nil && !isProcessedOrAccepted(n.inboxState) {
			n.inboxState = *byKey
		}
		found[seq] = n
		return nil
	})
	return found, err
}

// moveThoseWithTakenIDs calls moveIfIDTaken for each of the dead records that has a neighbor. It returns the records to
// replay, and the states of their inbox rows by row number.
func (s *sqlRetries) moveThoseWithTakenIDs(ctx context.Context, records []*record) ([]*record, map[int64]string, error) {
	found, err := s.findNeighbors(ctx, records)
	if err != nil {
		return nil, nil, err
	}

	var remaining []*record
	states := make(map[int64]string, len(records))
	for _, r := range records {
		n := found[r.seq]
		if !isProcessedOrAccepted(n.inboxState) && !n.inOtherQueue {
			remaining = append(remaining, r)
			states[r.seq] = n.inboxState
			continue
		}

		current, err := s.moveIfIDTaken(ctx, r.seq)
		if err != nil {
			return nil, nil, err
		}
		if current == nil {
			continue
		}

		remaining = append(remaining, current)

		// The neighbors of a moved row are those of its former ID.
		hasMoved := current.key.MessageID != r.key.MessageID
		if !hasMoved && !current.awaitsFinalKey {
			states[r.seq] = n.inboxState
		}
	}

	return remaining, states, nil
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

// replay makes the dead messages among seqs pending again, deletes their failure counts, and returns the consumer of
// each replayed row. A broker's message moves to the retry queue, and any other message is accepted again. A message
// stays dead if it would be a duplicate.
//
// It uses a fixed number of statements, except for intakes, taken IDs and the rows that it must try again.
func (s *sqlRetries) replay(ctx context.Context, seqs []int64) (consumers []string, err error) {
	records, err := s.lockPage(ctx, seqs, func(r *record) bool { return r.state == storedDead })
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
		if _, err := s.db.Exec(ctx, "insert_replayed_inbox_rows", seqList(accepted...), lockTimeout(s.dedup.lockWait)); err != nil {
			return nil, err
		}
	}

	// replay_stored_rows makes the rows due now, resets their attempts, and gives them new numbers. It returns the new
	// number and the queue of each. It skips an accepted message that got no inbox row, and a broker's message whose ID
	// is already in the retry queue.
	var requeued []recordJSON
	err = s.eachRecord(ctx, "replay_stored_rows", recordsJSON(chosen), func(scan sqlrun.Scan) error {
		var row recordJSON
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
	more, err := s.replay(ctx, duplicates)
	return append(consumers, more...), err
}

// chooseReplays returns the dead records that can be replayed, and restores their inbox rows in their intakes. states
// is from moveThoseWithTakenIDs. accepted holds the numbers of the chosen rows that need new inbox rows. duplicates
// holds those of the rows whose ID or idempotency key is taken by an earlier row, or in their intake.
func (s *sqlRetries) chooseReplays(
	ctx context.Context,
	records []*record,
	states map[int64]string,
) (chosen []*record, accepted, duplicates []int64, err error) {
	usedIdentities := identitySet{}
	for _, r := range records {
		// The message stays dead if a processed or accepted message has its ID or key. A leased inbox row stops only
		// an accepted message, which needs an inbox row now. A broker's message is deduplicated on delivery.
		state := states[r.seq]
		blockedByLease := state == inboxLeased && !r.origin.Broker
		if isProcessedOrAccepted(state) || blockedByLease {
			continue
		}

		ids := identities(r.confirmedKey())
		if usedIdentities.hasAny(ids...) {
			duplicates = append(duplicates, r.seq)
			continue
		}

		if r.origin.Broker { // the message gets no inbox row, so it takes only its ID, ids[0], and not its key
			usedIdentities.add(ids[0])
			chosen = append(chosen, r)
			continue
		}

		// A message that came through an intake needs its inbox row there again too.
		restored, err := s.intakes.restoreInboxRow(ctx, r.origin.Intake)
		if err != nil {
			return nil, nil, nil, err
		}
		if !restored {
			duplicates = append(duplicates, r.seq)
			continue
		}

		usedIdentities.add(ids...)
		chosen = append(chosen, r)
		accepted = append(accepted, r.seq)
	}

	return chosen, accepted, duplicates, nil
}

// discard deletes the dead messages among seqs together with their stored successes, and returns the consumer of each.
func (s *sqlRetries) discard(ctx context.Context, seqs []int64) (consumers []string, err error) {
	records, err := s.lockPage(ctx, seqs, func(r *record) bool { return r.state == storedDead })
	if err != nil {
		return nil, err
	}

	consumers, err = s.records.deleteDead(ctx, seqs...)
	if err != nil {
		return nil, err
	}

	return consumers, s.hooks.forgetSuccesses(ctx, records)
}

// giveUp marks the messages among seqs as dead that [canGiveUp] accepts, deletes their failure counts, and
// returns the consumer of each changed row. It uses a fixed number of statements, except for intakes and large metadata.
//
// A row whose ID or idempotency key is also in use elsewhere needs a comparison, which can end in a rollback. rest holds
// the numbers of such rows, and the caller must pass each to giveUp again, alone and in a new transaction. For a page
// of one, rest is empty, and the error is [inbox.ErrInFlight] if another delivery is running or has taken effect.
func (s *sqlRetries) giveUp(
	ctx context.Context,
	seqs []int64,
	escape escapeFunc,
) (consumers []string, rest []int64, err error) {
	records, err := s.lockPage(ctx, seqs, canGiveUp)
	if err != nil {
		return nil, nil, err
	}

	if err := s.hooks.retainSuccesses(ctx, records...); err != nil {
		return nil, nil, err
	}

	found, err := s.findNeighbors(ctx, records)
	if err != nil {
		return nil, nil, err
	}

	var accepted, retries []*record
	earlier := identitySet{}
	for _, r := range records {
		ids := identities(r.confirmedKey())
		isRetry := rowformat.IsRetryQueue(r.queue)

		// Another row with the ID can be a duplicate or a different message. The inbox row of an accepted message is
		// its own.
		n := found[r.seq]
		needsComparison := n.inOtherQueue || (isRetry && isProcessedOrAccepted(n.inboxState))

		switch {
		case earlier.hasAny(ids...): // giving up the earlier row deletes this row, or frees its key
			rest = append(rest, r.seq)
		case needsComparison:
			earlier.add(ids...)
			rest = append(rest, r.seq)
		case isRetry:
			earlier.add(ids[0]) // only the ID, because a retry has no inbox row that holds its key
			retries = append(retries, r)
		default:
			// The message is an accepted one. A dead message has no inbox row, not even in its intake.
			if err := s.intakes.deleteInboxRow(ctx, r.origin.Intake); err != nil {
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
		if free[r.seq] {
			dead = append(dead, r)
		} else { // for example, a delivery has leased the message, and that lease may have expired
			rest = append(rest, r.seq)
		}
	}

	if len(seqs) == 1 && len(rest) == 1 {
		r := records[0]
		if err := s.giveUpAfterComparing(ctx, r, escape); err != nil {
			return nil, nil, err
		}
		return []string{r.key.Consumer}, nil, nil
	}

	// A dead message has no inbox row. Delete those of the accepted messages, and those inserted for the check.
	if err := s.execRecords(ctx, "delete_inbox_rows_of_stored", recordsJSON(slices.Concat(accepted, inserted))); err != nil {
		return nil, nil, err
	}

	// One statement stores one text for the rows that have no error, so the rows are grouped by that text.
	byErrorText := map[string][]*record{}
	for _, r := range dead {
		text := giveUpErrorText(r)
		byErrorText[text] = append(byErrorText[text], r)
		consumers = append(consumers, r.key.Consumer)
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
// failure count. The other row can be a duplicate or a different message; see [sqlRetries.markDeadOrReused].
func (s *sqlRetries) giveUpAfterComparing(ctx context.Context, r *record, escape escapeFunc) error {
	// A message that has only waited, or whose first lease has expired, has no error of its own.
	r.lastError.String = cmp.Or(r.lastError.String, giveUpErrorText(r))
	if err := s.markDeadOrReused(ctx, r, escape); err != nil {
		return err
	}

	return s.failures.deleteCount(ctx, r.key.Consumer, r.key.MessageID)
}

// insertInboxRows inserts the inbox rows of records with distinct message IDs, as lockUnhandled does.
// Concurrent deliveries then block until the transaction ends. The caller must delete the inbox rows of
// inserted. free holds the row numbers of the records whose ID and idempotency key had no inbox row.
func (s *sqlRetries) insertInboxRows(
	ctx context.Context,
	records []*record,
) (inserted []*record, free map[int64]bool, err error) {
	ids := make(map[*record][]identity, len(records))
	for _, r := range records {
		ids[r] = identities(r.confirmedKey())
	}

	records = slices.SortedStableFunc(slices.Values(records), func(a, b *record) int {
		return compareInsertOrder(ids[a], ids[b])
	})

	// Retries can share an idempotency key, but only one inbox row can have it. The first of them, its holder, is
	// inserted with the key, and the others without it.
	rows := recordsJSON(records)
	lastIdentity := func(r *record) identity { return ids[r][len(ids[r])-1] } // the idempotency key, or else the ID
	holders := map[identity]*record{}
	for i, r := range records {
		if key := lastIdentity(r); holders[key] == nil {
			holders[key] = r
		} else {
			rows[i].Keyed = 0
		}
	}

	// insert_inbox_rows_of_stored skips a row that conflicts with an existing inbox row, and returns the IDs of the
	// inserted rows.
	insertedIDs := identitySet{}
	err = s.eachRecord(ctx, "insert_inbox_rows_of_stored", rows, func(scan sqlrun.Scan) error {
		var key inbox.Key
		err := scan(&key.Consumer, &key.MessageID)
		insertedIDs.add(identities(key)...)
		return err
	})

	// A record is free if its own inbox row was inserted, and so was that of its key's holder. The first of a record's
	// identities is its message ID.
	free = map[int64]bool{}
	for _, r := range records {
		if insertedIDs[ids[r][0]] {
			inserted = append(inserted, r)

			keyHolder := holders[lastIdentity(r)]
			free[r.seq] = insertedIDs[ids[keyHolder][0]]
		}
	}

	return inserted, free, err
}

// maxBulkMetadata is the size, in bytes, at which buryRecords starts another statement. It keeps a
// statement below MySQL's max_allowed_packet.
const maxBulkMetadata = 1 << 20

// buryRecords marks locked rows as dead, after the caller has deleted their inbox rows. It also deletes their failure
// counts. It changes the records' queue and origin to match. A row without an error gets errorText.
func (s *sqlRetries) buryRecords(ctx context.Context, records []*record, errorText string, escape escapeFunc) error {
	var rows []recordJSON
	size := 0
	for i, r := range records {
		row := recordJSON{Seq: r.seq}

		// A dead row is in the consumer's own queue, and the header in its metadata depends on the queue. The
		// metadata is sent only if it changes.
		r.queue = r.key.Consumer
		r.origin.Invalid = "" // this error applies only while the message waits in the retry queue

		if metadata := r.metadata(); metadata != r.rawMetadata {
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
