package inboxstore

import (
	"context"
	"errors"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// This file stores the success of a leased handler whose completion has not committed.
//
// The success takes the place of the message's hook record, which is the inbox row that a committed dead hook leaves
// under [rowformat.DeadHookConsumer]. That row is unique by ID and by idempotency key, so no hook can commit afterward,
// not even for a duplicate or in an earlier release. Duplicates of the dead letter are skipped as after a hook, and the
// purge retains the row for as long as the message is stored. The row's columns tell a success from a compensation.
//
// Unless its comment says otherwise, a function runs in the transaction of ctx, with table scans disabled.

// A hookOutcome says what a message's hook record stands for. Both fields are set if the handler has succeeded in the
// replay of a compensated message.
type hookOutcome struct {
	compensated bool // the dead hook has committed
	succeeded   bool // the leased handler has succeeded, but that has not committed
}

// StoreSuccess implements [storeapi.Leases].
func (s sqlProtocol) StoreSuccess(ctx context.Context, key inbox.Key) error {
	if err := errors.Join(key.Validate(), s.Validate()); err != nil {
		return err
	}
	return s.hooks.storeSuccessSeparately(ctx, key)
}

// isProcessedOrErased reports whether a message needs no stored success. The key of an erased one must not be stored
// again.
func (s *hookRecords) isProcessedOrErased(ctx context.Context, key inbox.Key) (bool, error) {
	// An erasure deletes every row of a "reused-" message, which exists only as a stored row.
	if rowformat.IsReused(key.MessageID) {
		stored, err := s.isStoredUnfinished(ctx, key)
		return !stored, err
	}

	// It marks any other message as processed.
	state, err := s.dedup.inboxState(ctx, key.Consumer, key.MessageID)
	return state == inboxProcessed, err
}

// hookRecordKeys returns the keys of a message's hook records. A message that came through an intake can become dead
// under either consumer's name, so it has a record under both. intake may be nil.
func hookRecordKeys(key inbox.Key, intake *rowformat.Intake) []inbox.Key {
	keys := []inbox.Key{hookKeyOf(key)}
	if intake.HasRow() && !intake.Sibling {
		keys = append(keys, intake.HookKey())
	}
	return keys
}

// storeSuccess marks the hook records of a message, and inserts those that are missing.
//
// It updates a record that is already marked too. A concurrent duplicate that reads from a snapshot then gets a
// serialization failure instead of missing the dead letter of this transaction; see [sqlDedup.probeHookRecords].
func (s *hookRecords) storeSuccess(ctx context.Context, key inbox.Key, intake *rowformat.Intake) error {
	duplicates, err := s.dedup.findFailedDuplicates(ctx, key)
	if err != nil {
		return err
	}

	// The records of the duplicates keep a bulk replay from running them.
	hookKeys := hookRecordKeys(key, intake)
	for _, duplicate := range duplicates {
		hookKeys = append(hookKeys, hookKeyOf(duplicate))
	}

	for _, hookKey := range hookKeys {
		inserted, err := s.ensureHookRecord(ctx, hookKey)
		if err != nil {
			return err
		}

		if err := s.markHookRecord(ctx, hookKey, hookOutcome{compensated: !inserted, succeeded: true}); err != nil {
			return err
		}
	}

	return nil
}

// findFailedDuplicates returns the consumer and ID of the other dead or retrying messages with the idempotency key of
// key.
func (s *sqlDedup) findFailedDuplicates(ctx context.Context, key inbox.Key) (duplicates []inbox.Key, err error) {
	if key.IdempotencyKey == "" {
		return nil, nil
	}

	const maxRowsRead = 1000 // of all consumers and tenants
	args := []any{key.Tenant, key.IdempotencyKey, maxRowsRead, rowformat.RetrySuffix}
	err = s.db.Each(ctx, "find_stored_rows_by_key", args, func(scan sqlrun.Scan) error {
		var queue, id string
		if err := scan(&queue, &id); err != nil {
			return err
		}

		if rowformat.Consumer(queue) == key.Consumer && id != key.MessageID {
			duplicates = append(duplicates, inbox.Key{Consumer: key.Consumer, MessageID: id})
		}
		return nil
	})
	return duplicates, err
}

// readSucceededLetters returns the dead letters with the idempotency key of key whose handler has succeeded. Their hook
// records lack that key if the record of a discarded message still has it.
func (s *sqlDedup) readSucceededLetters(ctx context.Context, key inbox.Key) (letters []*ident.Compensated, err error) {
	duplicates, err := s.findFailedDuplicates(ctx, key)
	if err != nil {
		return nil, err
	}

	outcomes, err := s.readHookOutcomes(ctx, duplicates)
	if err != nil {
		return nil, err
	}

	for i, duplicate := range duplicates {
		if !outcomes[i].succeeded {
			continue
		}

		found, err := s.readDeadLetters(ctx, duplicate.Consumer, duplicate.MessageID)
		if err != nil {
			return nil, err
		}
		letters = append(letters, found...)
	}

	return letters, nil
}

// ensureHookRecord inserts a hook record with the ID of hookKey, unless one exists, and reports whether it did.
func (s *hookRecords) ensureHookRecord(ctx context.Context, hookKey inbox.Key) (inserted bool, err error) {
	row, err := s.dedup.insertOrRead(ctx, hookKey)
	if err != nil {
		return false, err
	}

	switch {
	case row.state == "": // the conflicting record has just been deleted
		return false, inbox.ErrInFlight
	case row.key.MessageID != hookKey.MessageID: // a duplicate's record has the idempotency key, which is unique
		return s.ensureHookRecord(ctx, inbox.Key{Consumer: hookKey.Consumer, MessageID: hookKey.MessageID})
	}

	return row.state == inboxInserted, nil
}

// markHookRecord writes outcome to an existing hook record. A record without a committed hook remains one, whatever
// outcome.compensated says, because only the insert of a record runs the hook.
func (s *hookRecords) markHookRecord(ctx context.Context, hookKey inbox.Key, outcome hookOutcome) error {
	setSkipped := !outcome.compensated
	_, err := s.db.Exec(ctx, "mark_hook_record", hookKey.Consumer, hookKey.MessageID, outcome.succeeded, setSkipped)
	return err
}

// hasSucceeded reports whether a success is stored for the ID or the idempotency key of key.
func (s *hookRecords) hasSucceeded(ctx context.Context, key inbox.Key) (bool, error) {
	messages := []inbox.Key{key}

	if key.IdempotencyKey != "" {
		row, err := s.dedup.findRow(ctx, hookKeyOf(key))
		if err != nil {
			return false, err
		}
		if row.state != "" {
			messages = append(messages, inbox.Key{Consumer: key.Consumer, MessageID: row.key.MessageID})
		}
	}

	outcomes, err := s.dedup.readHookOutcomes(ctx, messages)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(outcomes, func(o hookOutcome) bool { return o.succeeded }), nil
}

// readHookOutcomes returns the outcome of each message, by its consumer and ID. It costs one statement.
func (s *sqlDedup) readHookOutcomes(ctx context.Context, messages []inbox.Key) ([]hookOutcome, error) {
	if len(messages) == 0 {
		return nil, nil
	}

	type messageJSON struct {
		N        int    `json:"n"`
		Consumer string `json:"consumer"`
		Hook     string `json:"hook"`
		ID       string `json:"id"`
	}
	list := make([]messageJSON, len(messages))
	for i, key := range messages {
		list[i] = messageJSON{N: i, Consumer: key.Consumer, Hook: rowformat.DeadHookConsumer(key.Consumer), ID: key.MessageID}
	}

	outcomes := make([]hookOutcome, len(messages))
	err := s.db.Each(ctx, "read_hook_records", []any{sqlrun.JSON(list)}, func(scan sqlrun.Scan) error {
		var n int
		var row hookOutcome
		if err := scan(&n, &row.compensated, &row.succeeded); err != nil {
			return err
		}

		outcomes[n].compensated = outcomes[n].compensated || row.compensated
		outcomes[n].succeeded = outcomes[n].succeeded || row.succeeded
		return nil
	})
	return outcomes, err
}

// messageKey returns the key under which the message in r is deduplicated. Its ID can differ from that of the row.
func (r *record) messageKey() inbox.Key {
	key := r.confirmedKey()
	key.MessageID = ident.MessageIDOfRow(key.MessageID, r.origin)
	return key
}

// hookOutcomesOf is like readHookOutcomes, for stored messages.
func (s *hookRecords) hookOutcomesOf(ctx context.Context, records []*record) ([]hookOutcome, error) {
	messages := make([]inbox.Key, len(records))
	for i, r := range records {
		messages[i] = r.messageKey()
	}
	return s.dedup.readHookOutcomes(ctx, messages)
}

// retainSuccesses prepares the deletion of the records' failure counts, in which an earlier release has stored
// successes. It stores those in hook records.
func (s *hookRecords) retainSuccesses(ctx context.Context, records ...*record) error {
	outcomes, err := s.hookOutcomesOf(ctx, records)
	if err != nil {
		return err
	}

	for i, r := range records {
		if !outcomes[i].succeeded {
			continue
		}
		if err := s.storeSuccess(ctx, r.messageKey(), r.origin.Intake); err != nil {
			return err
		}
	}

	return nil
}

// forgetSuccesses deletes the stored successes of dead messages that have just been discarded, so that a resend starts
// afresh. The record of a committed hook stays.
func (s *hookRecords) forgetSuccesses(ctx context.Context, records []*record) error {
	outcomes, err := s.hookOutcomesOf(ctx, records)
	if err != nil {
		return err
	}

	for i, r := range records {
		if !outcomes[i].succeeded {
			continue
		}

		// Another row with the ID may be a copy of the message, or the different message that has succeeded.
		key := r.messageKey()
		stillStored, err := s.isStoredUnfinished(ctx, key)
		if err != nil {
			return err
		}
		if stillStored {
			continue
		}

		for _, hookKey := range hookRecordKeys(key, r.origin.Intake) {
			if err := s.forgetSuccess(ctx, hookKey, outcomes[i]); err != nil {
				return err
			}
		}
	}

	return nil
}

// forgetIntakeSuccess deletes the stored success of a leased intake whose completion is committing. The record of any
// other processed message has no effect, but an intake's would suppress the dead hook of the throttled consumer.
func (s *hookRecords) forgetIntakeSuccess(ctx context.Context, intake *rowformat.Intake) error {
	outcomes, err := s.dedup.readHookOutcomes(ctx, []inbox.Key{intake.Key()})
	if err != nil {
		return err
	}
	if !outcomes[0].succeeded {
		return nil
	}
	return s.forgetSuccess(ctx, intake.HookKey(), outcomes[0])
}

// isStoredUnfinished reports whether a row that can still run, or be replayed, has the ID of key.
func (s *hookRecords) isStoredUnfinished(ctx context.Context, key inbox.Key) (bool, error) {
	copies, err := s.records.copyIDs(ctx, key.Consumer, key.MessageID)
	if err != nil {
		return false, err
	}
	if len(copies) > 0 {
		return true, nil
	}

	rows, err := s.facts.readMessage(ctx, key.Consumer, key.MessageID)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(rows.stored, func(f *fact) bool { return !f.isFinished() }), nil
}

// forgetSuccess removes the success from one hook record.
func (s *hookRecords) forgetSuccess(ctx context.Context, hookKey inbox.Key, outcome hookOutcome) error {
	if outcome.compensated {
		return s.markHookRecord(ctx, hookKey, hookOutcome{compensated: true})
	}

	return s.dedup.deleteInboxRow(ctx, hookKey.Consumer, hookKey.MessageID)
}

// retainSuccessAtDeath is the part of Bury that concerns a success of the dead message. inFailureCount is set if an
// earlier release has stored one. It returns [delivery.ErrHadSuccess] if Bury was asked to run the hook nevertheless.
func (s *sqlRetries) retainSuccessAtDeath(ctx context.Context, failed *record, hook *deadHook, inFailureCount bool) error {
	key := hook.key
	key.Consumer = failed.key.Consumer

	inHookRecord, err := s.hooks.hasSucceeded(ctx, key)
	if err != nil {
		return err
	}

	// A success under the intake's name would suppress the hook too, and must not look like a compensation.
	if !inHookRecord && hook.intake != nil && !hook.intake.Sibling {
		inHookRecord, err = s.hooks.hasSucceeded(ctx, hook.intake.Key())
		if err != nil {
			return err
		}
	}

	if !inHookRecord && !inFailureCount {
		return nil
	}

	if hook.fn != nil {
		return delivery.ErrHadSuccess
	}
	return s.hooks.storeSuccess(ctx, key, hook.intake)
}

// hookRecords writes and reads the hook records.
type hookRecords struct {
	db      *sqlrun.Runner
	records *storedTable
	dedup   *sqlDedup
	facts   *sqlFacts
}

// newHookRecords returns the hook records whose statements db runs.
func newHookRecords(db *sqlrun.Runner, records *storedTable, dedup *sqlDedup, facts *sqlFacts) *hookRecords {
	return &hookRecords{db: db, records: records, dedup: dedup, facts: facts}
}

// storeSuccessSeparately stores the success of an unprocessed message, in a separate transaction.
func (s *hookRecords) storeSuccessSeparately(ctx context.Context, key inbox.Key) error {
	var intake *rowformat.Intake
	if claim := deliveredRow(ctx); claim != nil {
		// The store that has the message's row also cancels it and runs its hook.
		if !claim.belongsTo(s.db.Work()) {
			return claim.store.StoreSuccess(ctx, key)
		}
		intake = claim.stored.Intake
	}

	err := s.db.InNewTx(ctx, func(ctx context.Context) error {
		finished, err := s.isProcessedOrErased(ctx, key)
		if err != nil {
			return err
		}
		if finished {
			return nil
		}

		return s.storeSuccess(ctx, key, intake)
	})
	return wrap("store success", err)
}
