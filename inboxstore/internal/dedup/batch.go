package dedup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// This file inserts the inbox rows of many messages with one statement, for batch handlers and shared transactions.
// A keyBatch goes through three steps: insertBatch finds the new messages, findConflicts reads the rows that the others
// conflict with, and resolveRepeats derives the results of the keys that repeat an earlier key of the batch.

// tryBeginBatchWithin returns the outcome of each key. It fences the accepted messages, whose inbox rows exist, and
// inserts the rows of the others. wait is the lock timeout of that insert.
func (s *Table) tryBeginBatchWithin(
	ctx context.Context,
	keys []inbox.Key,
	wait time.Duration,
	opts delivery.BeginOptions,
) ([]inbox.Outcome, error) {
	return fenceOrBegin(ctx, s.db.Work(), keys, s.fence, func(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error) {
		return s.beginBatch(ctx, keys, wait, opts)
	})
}

// beginBatch inserts the inbox rows of keys with one statement, and reads the conflicting rows with another.
// Like TryBegin, it then deletes the new row of each stale retry: a message from the retry queue whose delivery has lost
// its lease. Such a message is reported as InFlight.
func (s *Table) beginBatch(
	ctx context.Context,
	keys []inbox.Key,
	wait time.Duration,
	opts delivery.BeginOptions,
) ([]inbox.Outcome, error) {
	b, err := newKeyBatch(keys)
	if err != nil {
		return nil, err
	}
	if len(keys) == 0 {
		return nil, nil
	}

	if err := s.insertBatch(ctx, b, wait); err != nil {
		return nil, fmt.Errorf("inboxstore: begin %d messages: %w", len(keys), err)
	}

	if err := s.findConflicts(ctx, b, b.notInserted()); err != nil {
		return nil, fmt.Errorf("inboxstore: begin %d messages: %w", len(keys), err)
	}

	for i, key := range keys {
		if b.results[i] != inbox.Fresh {
			continue
		}

		stale, err := s.undoInsertIfStale(ctx, key, opts)
		if err != nil {
			return nil, fmt.Errorf("inboxstore: begin %d messages: %w", len(keys), err)
		}
		if stale {
			b.results[i] = inbox.InFlight
		}
	}

	if err := s.skipCompensatedInBatch(ctx, b, opts); err != nil {
		return nil, fmt.Errorf("inboxstore: begin %d messages: %w", len(keys), err)
	}

	// This lookup comes last, so that it sees only the new rows that remain.
	if err := s.findConflicts(ctx, b, b.resolveRepeats()); err != nil {
		return nil, fmt.Errorf("inboxstore: begin %d messages: %w", len(keys), err)
	}

	return b.finish(opts.Firsts), nil
}

// keyBatch holds the keys of one TryBeginBatch call and their intermediate results. A slot is an
// index into keys.
type keyBatch struct {
	keys           []inbox.Key
	results        []inbox.Outcome  // InFlight until a statement determines the outcome
	originals      []delivery.First // the original message of each Duplicate
	repeats        []int            // slots of keys with the ID or idempotency key of an earlier key
	rows           []keyJSON        // the remaining keys, in insertion order
	slotByIdentity map[Identity]int // the slot of each identity in rows
}

// keyJSON is the JSON form of a key in the statements for a batch. N is its position in the statement's array.
type keyJSON struct {
	N      int    `json:"n"`
	ID     string `json:"id"`
	Tenant string `json:"tenant"`
	Key    any    `json:"key"` // text or null
	Digest int64  `json:"digest,omitzero"`
	slot   int
}

func newKeyJSON(key inbox.Key, slot int) keyJSON {
	return keyJSON{ID: key.MessageID, Tenant: key.Tenant, Key: inboxtx.Nullable(key.IdempotencyKey), Digest: key.Digest, slot: slot}
}

// newKeyBatch validates the keys, sets aside those that repeat an earlier key, and sorts the others into the
// order of insertion.
func newKeyBatch(keys []inbox.Key) (*keyBatch, error) {
	if len(keys) > MaxBatch {
		return nil, fmt.Errorf("inboxstore: the batch has %d messages; at most %d are allowed", len(keys), MaxBatch)
	}

	b := &keyBatch{
		keys:           keys,
		results:        make([]inbox.Outcome, len(keys)),
		originals:      make([]delivery.First, len(keys)),
		slotByIdentity: make(map[Identity]int, len(keys)),
	}
	b.rows = make([]keyJSON, 0, len(keys))
	for i, key := range keys {
		if err := key.Validate(); err != nil {
			return nil, err
		}

		if key.Consumer != keys[0].Consumer {
			return nil, errors.New("inboxstore: the batch mixes keys of two consumers; use a separate batch for each consumer")
		}

		b.results[i] = inbox.InFlight
		ids := Identities(key)
		if slices.ContainsFunc(ids, b.has) {
			b.repeats = append(b.repeats, i)
			continue
		}

		for _, id := range ids {
			b.slotByIdentity[id] = i
		}

		b.rows = append(b.rows, newKeyJSON(key, i))
	}

	slices.SortFunc(b.rows, func(x, y keyJSON) int {
		return CompareInsertOrder(Identities(keys[x.slot]), Identities(keys[y.slot]))
	})
	for n := range b.rows {
		b.rows[n].N = n
	}

	return b, nil
}

// has reports whether an earlier key of the batch has the message ID or idempotency key id.
func (b *keyBatch) has(id Identity) bool {
	_, found := b.slotByIdentity[id]
	return found
}

// insertBatch inserts the rows that do not exist yet and marks their keys as Fresh. wait is the lock timeout. It also
// calls keepTablesReachable, because a handler may change search_path.
func (s *Table) insertBatch(ctx context.Context, b *keyBatch, wait time.Duration) error {
	statement, args := s.insertStatement(b, wait)

	// The statement returns the inserted IDs and the connection's search path.
	var searchPath *string

	err := s.db.Each(ctx, statement, args, func(scan sqlrun.Scan) error {
		var fresh *string
		if err := scan(&fresh, &searchPath); err != nil {
			return err
		}
		if fresh == nil { // nothing was inserted
			return nil
		}
		return b.setFresh(*fresh)
	})
	if err != nil {
		return err
	}

	return s.keepTablesReachable(ctx, inboxtx.Deref(searchPath))
}

// insertStatement returns the cheapest statement that inserts the rows of b and skips those that conflict. The keyless
// statement takes only message IDs, digests and their number, so that it can report "all" instead of listing them.
func (s *Table) insertStatement(b *keyBatch, wait time.Duration) (name string, args []any) {
	args = []any{inboxtx.LockTimeout(wait), b.keys[0].Consumer}

	needsAllColumns := func(row keyJSON) bool { return row.Tenant != "" || row.Key != nil }
	if !s.sql.hasKeylessBatch || slices.ContainsFunc(b.rows, needsAllColumns) {
		return "insert_inbox_rows", append(args, sqlrun.JSON(b.rows))
	}

	ids := make([]string, len(b.rows))
	digests := make([]int64, len(b.rows))
	for i, row := range b.rows {
		ids[i] = row.ID
		digests[i] = row.Digest
	}

	return "insert_inbox_rows_keyless", append(args, sqlrun.JSON(ids), len(ids), sqlrun.JSON(digests))
}

// setFresh sets the results of the inserted keys to Fresh. inserted is a JSON array of their message IDs, or "all" if
// the statement has inserted every row.
func (b *keyBatch) setFresh(inserted string) error {
	if inserted == "all" {
		for _, row := range b.rows {
			b.results[row.slot] = inbox.Fresh
		}
		return nil
	}

	var ids []string
	if err := json.Unmarshal([]byte(inserted), &ids); err != nil {
		return err
	}

	for _, id := range ids {
		i, given := b.slotByIdentity[messageIdentity(b.keys[0].Consumer, id)]
		if !given {
			return fmt.Errorf("the database inserted message %q, which is not in the batch", inbox.Clean(id, inbox.MaxID))
		}
		b.results[i] = inbox.Fresh
	}

	return nil
}

// notInserted returns the slots whose rows insertBatch has skipped.
func (b *keyBatch) notInserted() (slots []int) {
	for _, row := range b.rows {
		if b.results[row.slot] != inbox.Fresh {
			slots = append(slots, row.slot)
		}
	}
	return slots
}

// findConflicts reads the inbox rows that have the IDs or idempotency keys of the given slots. If such a row is processed
// or accepted, it sets the slot's result to Duplicate, and records the original in b.originals. If the row is leased or
// missing, the slot stays InFlight, and is checked again when the message is redelivered.
func (s *Table) findConflicts(ctx context.Context, b *keyBatch, slots []int) error {
	if len(slots) == 0 {
		return nil
	}

	wanted := make([]keyJSON, len(slots))
	for n, slot := range slots {
		wanted[n] = newKeyJSON(b.keys[slot], slot)
		wanted[n].N = n
	}

	return s.findEach(ctx, b.keys[0].Consumer, wanted, func(n int, row Row) error {
		slot := slots[n]

		// The Claim shows that a subscriber is delivering this very row, but the row was not fenced, because the
		// subscriber uses another store. Reporting a duplicate would lose the message.
		if row.State == Accepted && b.keys[slot].Claim != nil {
			return errOtherStore
		}
		if IsProcessedOrAccepted(row.State) {
			b.results[slot] = inbox.Duplicate
			b.originals[slot] = row.asOriginalOf(b.keys[slot])
		}

		return nil
	})
}

// resolveRepeats gives each key that repeats an earlier key the result that follows from that key's. It returns the
// slots for which no result follows, such as that of another message with the same ID. The caller looks those up.
func (b *keyBatch) resolveRepeats() (unresolved []int) {
	for _, slot := range b.repeats {
		if !b.followEarlierKey(slot) {
			unresolved = append(unresolved, slot)
		}
	}
	return unresolved
}

// followEarlierKey sets the result of a repeat from the earlier key that it duplicates, and reports whether it could.
func (b *keyBatch) followEarlierKey(slot int) bool {
	key := b.keys[slot]

	// The idempotency key comes last, and takes precedence.
	var first int
	for _, id := range Identities(key) {
		if earlier, found := b.slotByIdentity[id]; found {
			first = earlier
		}
	}

	earlier := b.keys[first]
	if knownid.Judge(knownid.Earlier{Key: earlier}, key) != knownid.Duplicate {
		return false
	}

	switch b.results[first] {
	case inbox.InFlight:
		return true
	case inbox.Fresh:
		b.results[slot] = inbox.Duplicate
		b.originals[slot] = delivery.First{MessageID: earlier.MessageID}
		return true
	}

	// The earlier key was skipped itself. Its original applies only if the two keys must compare alike with it.
	original := b.originals[first]
	isCopy := key.MessageID == earlier.MessageID && key.Digest == earlier.Digest &&
		key.Tenant == earlier.Tenant && key.IdempotencyKey == earlier.IdempotencyKey
	sharesUsedKey := key.IdempotencyKey != "" && key.IdempotencyKey == earlier.IdempotencyKey && !original.Conflict
	if !isCopy && !sharesUsedKey {
		return false
	}

	b.results[slot] = inbox.Duplicate
	b.originals[slot] = original
	return true
}

// finish returns the final results, and adds the original of each duplicate to firsts.
func (b *keyBatch) finish(firsts *delivery.Firsts) []inbox.Outcome {
	for i, key := range b.keys {
		if b.results[i] == inbox.Duplicate {
			firsts.Add(key, b.originals[i])
		}
	}

	return b.results
}

// sharedTxLockWait is the lock timeout for inserting the inbox rows of a transaction that several
// messages share. The insert waits if a concurrent transaction is handling one of those messages.
// The timeout is short because that wait delays all of them, whereas with a transaction per message
// it would delay only one.
const sharedTxLockWait = time.Second

// TryBeginShared inserts the inbox rows, and runs the statement block_commit, which makes any commit fail. The
// returned function lifts the guard.
func (s *Table) TryBeginShared(
	ctx context.Context,
	keys []inbox.Key,
	firsts *delivery.Firsts,
) (outcomes []inbox.Outcome, end func(context.Context) error, err error) {
	if !s.sql.canBlockCommits {
		return nil, nil, errors.ErrUnsupported
	}

	unguard := func(ctx context.Context) error {
		_, err := s.db.Exec(ctx, "unblock_commit")
		return err
	}

	// If the driver can send the guard together with BEGIN, it needs no round trip.
	isGuarded := s.db.Defer(ctx, "block_commit")

	// One locked row delays every message of the transaction, so the wait is limited to sharedTxLockWait.
	outcomes, err = s.tryBeginBatchWithin(ctx, keys, min(s.lockWait, sharedTxLockWait), delivery.BeginOptions{Firsts: firsts})
	if err != nil {
		return outcomes, unguard, err
	}

	// From here until unguard, any commit fails.
	if !isGuarded {
		_, err = s.db.Exec(ctx, "block_commit")
	}
	return outcomes, unguard, err
}

// TryBeginBatch is like [Table.TryBegin] for up to [MaxBatch] messages of one consumer. It returns one outcome per key.
func (s *Table) TryBeginBatch(ctx context.Context, keys []inbox.Key, opts delivery.BeginOptions) ([]inbox.Outcome, error) {
	return s.tryBeginBatchWithin(ctx, keys, s.lockWait, opts)
}

// MaxBatch is the maximum number of keys in a batch.
const MaxBatch = 1000

// ValidateBatch returns the error with which [Table.TryBeginBatch] would reject keys.
func ValidateBatch(keys []inbox.Key) error {
	_, err := newKeyBatch(keys)
	return err
}
