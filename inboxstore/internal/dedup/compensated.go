package dedup

import (
	"context"
	"errors"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// A message is compensated if its dead hook has committed and its dead letter still exists. It has no inbox row, so the
// insert of a duplicate succeeds. If the handler has a dead hook, this file then looks for the hook's record, which is
// an inbox row under the name [rowformat.DeadHookConsumer], and for the dead letter.
//
// The lookup must follow the insert. Bury locks the message's ID and key, so the insert waits for a concurrent hook,
// and the lookup then sees its result.

// SkipIfCompensated returns the outcome for a key whose inbox row has just been inserted. For the duplicate of a
// compensated message, it deletes that row again, and adds the original to opts.Firsts.
func (s *Table) SkipIfCompensated(ctx context.Context, key inbox.Key, opts delivery.BeginOptions) (inbox.Outcome, error) {
	if !delivery.FromContext(ctx).ChecksHookRecords(key.Consumer) {
		return inbox.Fresh, nil
	}

	originals, err := s.undoInsertsIfCompensated(ctx, []inbox.Key{key}, opts)
	if err != nil {
		return inbox.InFlight, inboxtx.Wrap("look for a committed dead hook", err)
	}
	if originals[0].DeadSeq == 0 {
		return inbox.Fresh, nil
	}

	opts.Firsts.Add(key, originals[0])
	return inbox.Duplicate, nil
}

// skipCompensatedInBatch is like SkipIfCompensated, for the Fresh keys of a batch.
func (s *Table) skipCompensatedInBatch(ctx context.Context, b *keyBatch, opts delivery.BeginOptions) error {
	if !delivery.FromContext(ctx).ChecksHookRecords(b.keys[0].Consumer) {
		return nil
	}

	var fresh []inbox.Key
	var slots []int
	for slot, key := range b.keys {
		if b.results[slot] == inbox.Fresh {
			fresh = append(fresh, key)
			slots = append(slots, slot)
		}
	}
	if len(fresh) == 0 {
		return nil
	}

	originals, err := s.undoInsertsIfCompensated(ctx, fresh, opts)
	if err != nil {
		return err
	}

	for i, slot := range slots {
		if originals[i].DeadSeq != 0 {
			b.results[slot] = inbox.Duplicate
			b.originals[slot] = originals[i]
		}
	}

	return nil
}

// undoInsertsIfCompensated deletes the new inbox row of each key that duplicates a compensated message. It returns that
// message for such a key, and the zero value for any other. The keys have one consumer, and do not repeat each other.
func (s *Table) undoInsertsIfCompensated(ctx context.Context, keys []inbox.Key, opts delivery.BeginOptions) ([]delivery.First, error) {
	hooks, err := s.findHookRecords(ctx, keys)
	if err != nil {
		return nil, err
	}

	originals := make([]delivery.First, len(keys))
	for i, key := range keys {
		if hooks[i] == (hookRecord{}) {
			continue
		}

		undo := func(ctx context.Context) error {
			dead, err := s.findDeadLetter(ctx, key, hooks[i], deliveredRetry(ctx, key, opts))
			if err != nil {
				return err
			}
			if dead == nil {
				return nil
			}

			originals[i] = compensatedOriginal(dead, key)
			return s.Delete(ctx, key.Consumer, key.MessageID)
		}
		if err := s.db.WithoutScansThenRestore(undo)(ctx); err != nil {
			return nil, err
		}
	}

	return originals, nil
}

// compensatedOriginal describes a compensated message to a later delivery with the given key. Unlike another dead
// message, it keeps its ID, so other content under that ID is a conflict.
func compensatedOriginal(dead *ident.Compensated, later inbox.Key) delivery.First {
	first := dead.AsFirst()
	first.Conflict = record.Conflicts(dead.Key, later)
	return first
}

// A hookRecord names a message for which a dead hook has committed. The zero value stands for none.
type hookRecord struct{ consumer, messageID string }

// findHookRecords returns, for each key, the record of the dead hook that has committed for its ID or idempotency key.
// It costs one statement at Read Committed, unless the hook has also committed under a former name.
func (s *Table) findHookRecords(ctx context.Context, keys []inbox.Key) ([]hookRecord, error) {
	records, hasSnapshot, err := s.readHookRecords(ctx, keys)
	if err == nil && hasSnapshot {
		records, err = s.probeHookRecords(ctx, keys)
	}
	if err != nil {
		return nil, err
	}

	for i, key := range keys {
		if records[i] != (hookRecord{}) {
			continue
		}

		records[i], err = s.findFormerHookRecord(ctx, key)
		if err != nil {
			return nil, err
		}
	}

	return records, nil
}

// readHookRecords reads the records of the consumer's current name. If hasSnapshot is true, it has read nothing,
// because the transaction would not see a hook that has committed since its first statement.
func (s *Table) readHookRecords(ctx context.Context, keys []inbox.Key) (records []hookRecord, hasSnapshot bool, err error) {
	consumer := keys[0].Consumer
	rows := make([]keyJSON, len(keys))
	for i, key := range keys {
		rows[i] = keyJSON{N: i, ID: key.MessageID, Tenant: key.Tenant, Key: inboxtx.Nullable(key.IdempotencyKey)}
	}

	// The statement returns the key's position N, and the columns of its record.
	var n int
	var columns inboxRowColumns
	dest := append([]any{&n}, columns.dest()...)
	args := []any{rowformat.DeadHookConsumer(consumer), sqlrun.JSON(rows)}

	records = make([]hookRecord, len(keys))
	err = s.db.Each(ctx, s.sql.findHookRecords, args, func(scan sqlrun.Scan) error {
		if err := scan(dest...); err != nil {
			return err
		}

		switch {
		case n < 0:
			hasSnapshot = true
		case columns.state.Valid:
			records[n] = hookRecord{consumer: consumer, messageID: columns.id.String}
		}
		return nil
	})

	return records, hasSnapshot, err
}

// errProbeOnly rolls back the savepoint of probeHookRecords.
var errProbeOnly = errors.New("the savepoint only looks for the records of a dead hook")

// probeHookRecords replaces readHookRecords in a transaction that reads from a snapshot. It tries to insert the
// records, and rolls that back. A record that is newer than the snapshot causes a serialization failure, after which
// the transaction is retried with a new snapshot.
func (s *Table) probeHookRecords(ctx context.Context, keys []inbox.Key) ([]hookRecord, error) {
	consumer := keys[0].Consumer
	hookKeys := slices.Clone(keys)
	for i := range hookKeys {
		hookKeys[i].Consumer = rowformat.DeadHookConsumer(consumer)
	}

	b, err := newKeyBatch(hookKeys)
	if err != nil {
		return nil, err
	}

	err = s.db.Work().Do(ctx, func(ctx context.Context) error {
		if err := s.insertBatch(ctx, b, s.lockWait); err != nil {
			return err
		}
		if err := s.findConflicts(ctx, b, b.notInserted()); err != nil {
			return err
		}
		return errProbeOnly
	})
	if !errors.Is(err, errProbeOnly) {
		return nil, err
	}

	records := make([]hookRecord, len(keys))
	for i, outcome := range b.results {
		if outcome == inbox.Duplicate {
			records[i] = hookRecord{consumer: consumer, messageID: b.originals[i].MessageID}
		}
	}

	return records, nil
}

// findFormerHookRecord returns the record of a dead hook that committed for key before its consumer was renamed.
func (s *Table) findFormerHookRecord(ctx context.Context, key inbox.Key) (hookRecord, error) {
	former, hasRecords := s.formerNamesWithHooks.Load(key.Consumer)
	if !hasRecords {
		return hookRecord{}, nil
	}

	row, err := s.FindFormer(ctx, key, rowformat.DeadHookConsumer(former.(string)))
	if err != nil {
		return hookRecord{}, err
	}
	if row.State == "" {
		return hookRecord{}, nil
	}

	return hookRecord{consumer: former.(string), messageID: row.Key.MessageID}, nil
}

// deliveredRetry returns the lease under which the retry queue delivers the message with the given key, or nil. Unlike
// [retryClaim], it also returns the lease on a row of the form "ID#DIGEST".
func deliveredRetry(ctx context.Context, key inbox.Key, opts delivery.BeginOptions) *rowclaim.Claim {
	claim := rowclaim.OfDelivery(ctx)
	if opts.Claims != nil { // a batch has the context of its first message
		claim = rowclaim.In(opts.Claims[key.MessageID])
	}

	if claim == nil || !claim.InRetryQueue {
		return nil
	}
	return claim
}
