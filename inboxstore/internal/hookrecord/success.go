package hookrecord

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file stores the success of a leased handler whose completion has not committed.
//
// The success takes the place of the message's hook record, which is the inbox row that a committed dead hook leaves
// under [rowformat.DeadHookConsumer]. That row is unique by ID and by idempotency key, so no hook can commit afterward,
// not even for a duplicate or in an earlier release. Duplicates of the dead letter are skipped as after a hook, and the
// purge retains the row for as long as the message is stored. The row's columns tell a success from a compensation.
//
// Unless its comment says otherwise, a function runs in the transaction of ctx, with table scans disabled.

// isProcessedOrErased reports whether a message needs no stored success. The key of an erased one must not be stored
// again.
func (s *Table) isProcessedOrErased(ctx context.Context, key inbox.Key) (bool, error) {
	// An erasure deletes every row of a "reused-" message, which exists only as a stored row.
	if rowformat.IsReused(key.MessageID) {
		stored, err := s.isStoredUnfinished(ctx, key)
		return !stored, err
	}

	// It marks any other message as processed.
	state, err := s.dedup.State(ctx, key.Consumer, key.MessageID)
	return state == dedup.Processed, err
}

// StoreSuccess marks the hook records of a message, and inserts those that are missing.
//
// It updates a record that is already marked too. A concurrent duplicate that reads from a snapshot then gets a
// serialization failure instead of missing the dead letter of this transaction; see [dedup.Table.probeHookRecords].
func (s *Table) StoreSuccess(ctx context.Context, key inbox.Key, intake *rowformat.Intake) error {
	duplicates, err := s.dedup.FindFailedDuplicates(ctx, key)
	if err != nil {
		return err
	}

	// The records of the duplicates keep a bulk replay from running them.
	hookKeys := keysOf(key, intake)
	for _, duplicate := range duplicates {
		hookKeys = append(hookKeys, dedup.HookKeyOf(duplicate))
	}

	for _, hookKey := range hookKeys {
		inserted, err := s.ensure(ctx, hookKey)
		if err != nil {
			return err
		}

		if err := s.Mark(ctx, hookKey, dedup.HookOutcome{Compensated: !inserted, Succeeded: true}); err != nil {
			return err
		}
	}

	return nil
}

// HasSucceeded reports whether a success is stored for the ID or the idempotency key of key.
func (s *Table) HasSucceeded(ctx context.Context, key inbox.Key) (bool, error) {
	messages := []inbox.Key{key}

	if key.IdempotencyKey != "" {
		row, err := s.dedup.Find(ctx, dedup.HookKeyOf(key))
		if err != nil {
			return false, err
		}
		if row.State != "" {
			messages = append(messages, inbox.Key{Consumer: key.Consumer, MessageID: row.Key.MessageID})
		}
	}

	outcomes, err := s.dedup.ReadHookOutcomes(ctx, messages)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(outcomes, func(o dedup.HookOutcome) bool { return o.Succeeded }), nil
}

// hookOutcomesOf is like ReadHookOutcomes, for stored messages.
func (s *Table) hookOutcomesOf(ctx context.Context, records []*record.Record) ([]dedup.HookOutcome, error) {
	messages := make([]inbox.Key, len(records))
	for i, r := range records {
		messages[i] = r.MessageKey()
	}
	return s.dedup.ReadHookOutcomes(ctx, messages)
}

// RetainSuccesses prepares the deletion of the records' failure counts, in which an earlier release has stored
// successes. It stores those in hook records.
func (s *Table) RetainSuccesses(ctx context.Context, records ...*record.Record) error {
	outcomes, err := s.hookOutcomesOf(ctx, records)
	if err != nil {
		return err
	}

	for i, r := range records {
		if !outcomes[i].Succeeded {
			continue
		}
		if err := s.StoreSuccess(ctx, r.MessageKey(), r.Origin.Intake); err != nil {
			return err
		}
	}

	return nil
}

// ForgetSuccesses deletes the stored successes of dead messages that have just been discarded, so that a resend starts
// afresh. The record of a committed hook stays.
func (s *Table) ForgetSuccesses(ctx context.Context, records []*record.Record) error {
	outcomes, err := s.hookOutcomesOf(ctx, records)
	if err != nil {
		return err
	}

	for i, r := range records {
		if !outcomes[i].Succeeded {
			continue
		}

		// Another row with the ID may be a copy of the message, or the different message that has succeeded.
		key := r.MessageKey()
		stillStored, err := s.isStoredUnfinished(ctx, key)
		if err != nil {
			return err
		}
		if stillStored {
			continue
		}

		for _, hookKey := range keysOf(key, r.Origin.Intake) {
			if err := s.forgetSuccess(ctx, hookKey, outcomes[i]); err != nil {
				return err
			}
		}
	}

	return nil
}

// ForgetIntakeSuccess deletes the stored success of a leased intake whose completion is committing. The record of any
// other processed message has no effect, but an intake's would suppress the dead hook of the throttled consumer.
func (s *Table) ForgetIntakeSuccess(ctx context.Context, intake *rowformat.Intake) error {
	outcomes, err := s.dedup.ReadHookOutcomes(ctx, []inbox.Key{intake.Key()})
	if err != nil {
		return err
	}
	if !outcomes[0].Succeeded {
		return nil
	}
	return s.forgetSuccess(ctx, intake.HookKey(), outcomes[0])
}

// isStoredUnfinished reports whether a row that can still run, or be replayed, has the ID of key.
func (s *Table) isStoredUnfinished(ctx context.Context, key inbox.Key) (bool, error) {
	copies, err := s.records.CopyIDs(ctx, key.Consumer, key.MessageID)
	if err != nil {
		return false, err
	}
	if len(copies) > 0 {
		return true, nil
	}

	rows, err := s.facts.ReadMessage(ctx, key.Consumer, key.MessageID)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(rows.Stored, func(f *facts.Row) bool { return !f.IsFinished() }), nil
}

// forgetSuccess removes the success from one hook record.
func (s *Table) forgetSuccess(ctx context.Context, hookKey inbox.Key, outcome dedup.HookOutcome) error {
	if outcome.Compensated {
		return s.Mark(ctx, hookKey, dedup.HookOutcome{Compensated: true})
	}

	return s.dedup.Delete(ctx, hookKey.Consumer, hookKey.MessageID)
}

// StoreSuccessSeparately stores the success of an unprocessed message, in a separate transaction.
func (s *Table) StoreSuccessSeparately(ctx context.Context, key inbox.Key) error {
	var intake *rowformat.Intake
	if claim := rowclaim.OfDelivery(ctx); claim != nil {
		// The store that has the message's row also cancels it and runs its hook.
		if !claim.BelongsTo(s.db.Work()) {
			return claim.Store.StoreSuccess(ctx, key)
		}
		intake = claim.Stored.Intake
	}

	err := s.db.InNewTx(ctx, func(ctx context.Context) error {
		finished, err := s.isProcessedOrErased(ctx, key)
		if err != nil {
			return err
		}
		if finished {
			return nil
		}

		return s.StoreSuccess(ctx, key, intake)
	})
	return inboxtx.Wrap("store success", err)
}
