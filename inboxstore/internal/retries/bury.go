package retries

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// Bury implements storeapi.Failures.Bury. The dead row and the writes of the dead hook commit in one transaction.
func (s *Transitions) Bury(ctx context.Context, d inbox.Dead, details delivery.Details) error {
	opts := record.NewOptions(ctx, details)
	failed := record.NewDead(d, opts)
	if err := failed.Key.Validate(); err != nil {
		return err
	}

	claim := rowclaim.OfMessage(ctx, failed.Key)
	if claim != nil && !claim.BelongsTo(s.db.Work()) {
		return s.buryInOtherStore(ctx, claim, d, opts)
	}

	hook := newDeadHook(opts.DeadHook(ctx), d, failed, opts)
	var hookErr error

	err := inboxtx.WriteWithAppCode(hook.withPoolLimit(ctx), s.db, func(ctx context.Context, escape inboxtx.Escape, restore func() error) error {
		hook.ran = false // the transaction can be retried

		// All of the library's writes precede the hook, because the hook might commit.
		if err := s.writeDeath(ctx, d, claim, failed, hook, opts, escape); err != nil {
			return err
		}
		if hook.fn == nil {
			return nil
		}

		// The hook is the application's code, so it must not run with the library's planner settings.
		if err := restore(); err != nil {
			return err
		}

		hookErr = hook.runOnce(ctx, s.hooks.BeginHook(d.Consumer))
		if hookErr != nil {
			return hookErr
		}
		if !hook.ran {
			return nil
		}

		// The hook may have rolled the transaction back. Its inbox row shows whether the writes above still exist.
		return s.hooks.RequireRecord(ctx, hook.key)
	}, hook.txOptions(ctx)...)
	if err != nil {
		// The hook may have committed the transaction itself, or the response to the commit may have been lost. The
		// message is then dead despite the error.
		committed := hook.ran && s.hooks.Committed(ctx, hook.key)
		if !committed {
			return fmt.Errorf("inboxstore: mark message as dead: %w", hook.asHookError(err))
		}
	}

	// The subscriber must leave the row unchanged after the ack or nack.
	if claim != nil {
		claim.NoteFailureStored()
	}

	s.listeners.AfterBury(claim, failed)

	if hookErr != nil {
		// The hook committed and then failed. The message is dead, and the caller only learns of the error.
		return delivery.DeadHookError{Text: inbox.Clean(hookErr.Error(), record.MaxErrorLength), Committed: true}
	}
	return nil
}

// buryInOtherStore is Bury for a message that a subscriber on another store has delivered. That store has the row to
// mark as dead. The handler's lease and failure count are in this store, so they are deleted here.
func (s *Transitions) buryInOtherStore(ctx context.Context, claim *rowclaim.Claim, d inbox.Dead, opts record.Options) error {
	var hadSuccess bool
	err := s.db.InNewTx(ctx, func(ctx context.Context) (err error) {
		hadSuccess, err = s.failures.HasSuccess(ctx, d, opts)
		if err != nil {
			return err
		}
		return s.releaseHandlerLease(ctx, d, opts)
	})
	if err != nil {
		return inboxtx.Wrap("mark message as dead", err)
	}
	if hadSuccess && opts.DeadHook(ctx) != nil {
		return delivery.ErrHadSuccess
	}

	buryErr := claim.Store.Bury(ctx, d, opts.Details)
	deleteErr := s.failures.Reset(ctx, d.Consumer, d.MessageID)
	return errors.Join(buryErr, deleteErr)
}

// releaseHandlerLease releases [delivery.Details.Lease], in the transaction of ctx. If another delivery has taken that
// lease over, the later steps of Bury find the message in flight.
func (s *Transitions) releaseHandlerLease(ctx context.Context, d inbox.Dead, opts record.Options) error {
	if opts.Lease.Receipt == "" {
		return nil
	}

	return s.leases.ReleaseIfHeld(ctx, d.Consumer, cmp.Or(opts.MessageID, d.MessageID), opts.Lease)
}

// writeDeath is the part of Bury's transaction that precedes the dead hook. It deletes the failure count and any row
// that the dead row replaces, stores the message as dead, and adds the error to its history. It also updates hook, so
// that the hook is skipped if it has already committed for this message under another ID or key.
func (s *Transitions) writeDeath(
	ctx context.Context,
	d inbox.Dead,
	claim *rowclaim.Claim,
	failed *record.Record,
	hook *deadHook,
	opts record.Options,
	escape inboxtx.Escape,
) error {
	// Postpone and Cancel also lock the failure count first, and the same
	// order prevents deadlocks.
	successInCount, err := s.failures.HasSuccess(ctx, d, opts)
	if err != nil {
		return err
	}
	if err := s.failures.DeleteCount(ctx, d.Consumer, d.MessageID); err != nil {
		return err
	}

	if err := s.releaseHandlerLease(ctx, d, opts); err != nil {
		return err
	}
	if err := s.requireConflictUnerased(ctx, failed); err != nil {
		return err
	}
	if err := s.deleteReplacedRow(ctx, failed); err != nil {
		return err
	}

	// The message may have failed before its idempotency key was confirmed. If that estimated key is processed, or
	// its hook has committed, this suppresses the hook.
	if err := hook.suppressIfDuplicate(ctx, s.hooks.LockUnusedKey); err != nil {
		return err
	}

	if err := s.storeDead(ctx, claim, failed, escape); err != nil {
		return err
	}

	// If the hook has another ID than the row, the row is a second copy of the message with the hook's ID. The hook
	// must not run if another delivery has processed that message, or is handling it. lockUnhandled fails in those
	// cases.
	if hook.key.MessageID != d.MessageID {
		if err := s.lockUnhandled(ctx, failed.UnderID(hook.key.MessageID)); err != nil {
			return err
		}
	}

	if err := s.retainSuccessAtDeath(ctx, failed, hook, successInCount); err != nil {
		return err
	}

	// The message can also have copies, in rows with IDs of the form "ID#DIGEST". If the hook has committed for a copy,
	// it must not run again.
	if hook.fn != nil {
		copies, err := s.copiesWithCommittedHook(ctx, d.Consumer, hook.key.MessageID)
		if err != nil {
			return err
		}
		hook.formerIDs = append(hook.formerIDs, copies...)
	}

	return s.failures.RecordDeath(ctx, failed, escape)
}

// retainSuccessAtDeath is the part of Bury that concerns a success of the dead message. inFailureCount is set if an
// earlier release has stored one. It returns [delivery.ErrHadSuccess] if Bury was asked to run the hook nevertheless.
func (s *Transitions) retainSuccessAtDeath(ctx context.Context, failed *record.Record, hook *deadHook, inFailureCount bool) error {
	key := hook.key
	key.Consumer = failed.Key.Consumer

	inHookRecord, err := s.hooks.HasSucceeded(ctx, key)
	if err != nil {
		return err
	}

	// A success under the intake's name would suppress the hook too, and must not look like a compensation.
	if !inHookRecord && hook.intake != nil && !hook.intake.Sibling {
		inHookRecord, err = s.hooks.HasSucceeded(ctx, hook.intake.Key())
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
	return s.hooks.StoreSuccess(ctx, key, hook.intake)
}

// storeDead writes the dead row, in the transaction of ctx. claim is nil unless a subscriber has delivered
// the message.
func (s *Transitions) storeDead(ctx context.Context, claim *rowclaim.Claim, failed *record.Record, escape inboxtx.Escape) error {
	switch {
	case claim != nil && !claim.InRetryQueue:
		return s.buryAccepted(ctx, claim, failed, escape)
	case claim == nil && !failed.Origin.Broker: // the application has called Bury itself
		return s.insertDeadRow(ctx, failed, escape)
	default:
		return s.buryFromBroker(ctx, claim, failed, escape)
	}
}

// buryAccepted marks a message that Accept stored as dead and deletes its inbox row, if claim is still its lease.
func (s *Transitions) buryAccepted(ctx context.Context, claim *rowclaim.Claim, failed *record.Record, escape inboxtx.Escape) error {
	// If an intake has stored the message, delete its inbox row there. That comes first, because an intake locks the
	// rows in this order.
	if err := s.intakes.DeleteInboxRow(ctx, claim.Stored.Intake); err != nil {
		return err
	}

	// mark_claimed_dead marks the stored row as dead if the lease token, Receipt, is current. The inbox row is deleted
	// by the same statement, or by fenceBuryInboxRow in a dialect that needs two.
	args := []any{claim.Lease.Seq, claim.Lease.Receipt, escape(failed.LastError.String), failed.Attempts}
	if err := s.execFenced(ctx, "mark_claimed_dead", args...); err != nil {
		return err
	}
	if err := s.db.Run(ctx, s.fenceBuryInboxRow, args...); err != nil {
		return err
	}

	// A broker's delivery of the message may have left a retry, which must not run after the message is dead.
	return s.DeleteRetry(ctx, failed)
}

// InsertDead stores d as dead, in a savepoint of the transaction of ctx. It runs no dead hook.
func (s *Transitions) InsertDead(ctx context.Context, d inbox.Dead, details delivery.Details) error {
	failed := record.NewDead(d, record.Options{Details: details})

	return inboxtx.WriteInSavepoint(ctx, s.db, func(ctx context.Context, escape inboxtx.Escape) error {
		if err := s.requireConflictUnerased(ctx, failed); err != nil {
			return err
		}
		if err := s.insertDeadRow(ctx, failed, escape); err != nil {
			return err
		}
		return s.failures.RecordDeath(ctx, failed, escape)
	})
}

// deleteReplacedRow deletes the retrying or dead row that the new dead row of failed replaces, if any; see
// [delivery.Details.MovedFrom]. A row that is gone may have been erased, so deleteReplacedRow then returns
// [inbox.ErrInFlight].
func (s *Transitions) deleteReplacedRow(ctx context.Context, failed *record.Record) error {
	if failed.MovedFrom == "" {
		return nil
	}

	former, err := s.records.ReadRetryingOrDead(ctx, failed.UnderID(failed.MovedFrom))
	if err != nil {
		return err
	}
	if !failed.CanReplace(former) {
		return inbox.ErrInFlight
	}

	deleted, err := s.records.DeleteInQueue(ctx, former.Queue, failed.MovedFrom)
	if err != nil {
		return err
	}
	if !deleted {
		return inbox.ErrInFlight
	}

	return nil
}

// copiesWithCommittedHook returns the IDs of a message's copies for which the dead hook has committed. An earlier
// release ran the hook for each copy.
func (s *Transitions) copiesWithCommittedHook(ctx context.Context, consumer, id string) (hooked []string, err error) {
	copies, err := s.records.CopyIDs(ctx, consumer, id)
	if err != nil {
		return nil, err
	}

	for _, copyID := range copies {
		state, err := s.dedup.State(ctx, rowformat.DeadHookConsumer(consumer), copyID)
		if err != nil {
			return nil, err
		}
		if state != "" {
			hooked = append(hooked, copyID)
		}
	}

	return hooked, nil
}
