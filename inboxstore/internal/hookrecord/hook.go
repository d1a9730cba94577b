package hookrecord

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file reads and writes the records of a dead hook for Bury.

// LockUnusedKey returns [delivery.ErrDuplicate] if the key is processed or accepted, also under the consumer's former
// name, and another error if a delivery is handling it. It leaves no row, but blocks concurrent deliveries of the
// key until the transaction ends. Bury uses it to skip the dead hook of a message that may be a duplicate.
func (s *Table) LockUnusedKey(ctx context.Context, key inbox.Key) error {
	if former := s.dedup.FormerName(key.Consumer); former != "" {
		row, err := s.dedup.FindFormer(ctx, key, former)
		if err != nil {
			return err
		}
		if dedup.IsProcessedOrAccepted(row.State) {
			return delivery.ErrDuplicate
		}
	}

	return s.dedup.LockUnhandled(ctx, key)
}

// BeginHook returns the function that inserts the inbox row of a consumer's dead hook. A hook that committed under
// the consumer's former name counts as a duplicate. In that function's key, Consumer is the hook's name.
func (s *Table) BeginHook(consumer string) func(context.Context, inbox.Key) (inbox.Outcome, error) {
	return func(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
		committedFormerly, err := s.CommittedUnderFormerName(ctx, consumer, key)
		if err != nil {
			return inbox.Duplicate, err
		}
		if committedFormerly {
			return inbox.Duplicate, nil
		}

		outcome, _, err := s.dedup.Deduplicate(ctx, key, delivery.BeginOptions{})
		return outcome, err
	}
}

// CommittedUnderFormerName reports whether the dead hook has committed for key under the consumer's former name.
func (s *Table) CommittedUnderFormerName(ctx context.Context, consumer string, key inbox.Key) (bool, error) {
	former := s.dedup.FormerName(consumer)
	if former == "" {
		return false, nil
	}

	// FindFormer reads the time of the rename under key.Consumer. That time is recorded under the consumer's name, not
	// the hook's. It then searches the rows of the former name's hook.
	key.Consumer = consumer
	row, err := s.dedup.FindFormer(ctx, key, rowformat.DeadHookConsumer(former))
	return dedup.IsProcessedOrAccepted(row.State), err
}

// RequireRecord returns an error if the transaction of ctx has lost the hook's inbox row. Bury calls it after the
// hook has run. A hook that executes ROLLBACK undoes that row and the message's dead state, yet PostgreSQL would
// report success for the COMMIT that follows.
func (s *Table) RequireRecord(ctx context.Context, key inbox.Key) error {
	state, err := s.dedup.State(ctx, key.Consumer, key.MessageID)
	if err != nil {
		return err
	}
	if state == "" { // the row does not exist
		return errors.New("the hook rolled back the transaction; return an error instead")
	}
	return nil
}

// Committed reports whether the hook's inbox row exists although Bury's transaction returned an error. The
// hook may have committed the transaction itself, or the response to the commit may have been lost. Bury must then
// treat the message as dead. Otherwise the message would be retried, and its handler could succeed after the hook
// has already compensated for its failure.
func (s *Table) Committed(ctx context.Context, key inbox.Key) bool {
	// Bury's transaction may have failed because ctx was canceled, and the check must still run then.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), inboxtx.DetachedTimeout)
	defer cancel()

	// If the read fails, the commit is unproven, and Bury returns its original error.
	unprocessed, err := s.dedup.IsUnprocessed(ctx, key)
	return err == nil && !unprocessed
}
