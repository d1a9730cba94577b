package retries

import (
	"cmp"
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
)

// A broker can deliver a message whose ID already has a retrying or dead row. This file reads that row, and
// decides whether the delivery replaces it, leaves it unchanged, or needs a separate row.

// compareOrInsert returns the stored row with the ID of r, or nil, and the verdict on storing r in that row; see
// [record.Record.Compare]. It also lets r inherit that row's keys; see [record.Record.InheritKey].
//
// If no row has the ID, it inserts r into the retry queue, in the transaction of ctx.
func (s *Transitions) compareOrInsert(
	ctx context.Context,
	r *record.Record,
	escape inboxtx.Escape,
) (*record.Record, ident.Verdict, error) {
	known, err := s.records.ReadRetryingOrDead(ctx, r)
	if err != nil {
		return nil, ident.ReplaceRow, err
	}

	// Two concurrent deliveries can both find the ID free, and the second would then overwrite the first without a
	// comparison. Each therefore runs insert_blocked, which inserts the row only if it is missing, and then
	// reads the row that exists.
	if known == nil {
		if _, err := s.db.Exec(ctx, "insert_blocked", append(contentArgs(r, escape), keyArgs(r)...)...); err != nil {
			return nil, ident.ReplaceRow, err
		}

		known, err = s.records.ReadRetryingOrDead(ctx, r)
		if err != nil {
			return nil, ident.ReplaceRow, err
		}
	}
	if known == nil {
		return nil, ident.ReplaceRow, nil
	}

	verdict, err := r.Compare(known)
	if err != nil {
		return known, verdict, err
	}

	r.InheritKey(known)
	return known, verdict, nil
}

// isRedundant reports whether the broker's message r needs no retry, because it is already processed or accepted. It also
// returns the state of the inbox row with the ID of r. See [record.Record.IsRedundantBeside] for a different message.
func (s *Transitions) isRedundant(ctx context.Context, r *record.Record) (redundant bool, inboxState string, err error) {
	row, err := s.dedup.Find(ctx, inbox.Key{Consumer: r.Key.Consumer, MessageID: r.Key.MessageID})
	if !dedup.IsProcessedOrAccepted(row.State) {
		return false, row.State, err
	}

	redundant, err = r.IsRedundantBeside(row.Key)
	if !errors.Is(err, delivery.ErrConflict) || r.Key.IdempotencyKey == "" {
		return redundant, row.State, err
	}

	// A message with the same idempotency key takes precedence over the one with the ID.
	byKey, err := s.dedup.Find(ctx, r.Key)
	if err != nil {
		return false, row.State, err
	}
	if !dedup.IsProcessedOrAccepted(byKey.State) {
		return false, row.State, delivery.ErrConflict
	}

	redundant, err = r.IsRedundantBeside(byKey.Key)
	return redundant, row.State, err
}

// lockUnhandled is [dedup.Table.LockUnhandled] for a message that may lack its digest or final key.
func (s *Transitions) lockUnhandled(ctx context.Context, r *record.Record) error {
	lockErr := s.dedup.LockUnhandled(ctx, r.ConfirmedKey())
	if !errors.Is(lockErr, delivery.ErrDuplicate) {
		return lockErr
	}

	if r.LacksPayload && r.Key.Digest == 0 {
		stored, err := s.records.Read(ctx, r.Seq)
		if stored == nil {
			return cmp.Or(err, inbox.ErrInFlight)
		}
		r.Key.Digest = stored.AsCopy().KeyWithDigest().Digest
	}

	original, err := s.dedup.Find(ctx, r.ConfirmedKey())
	if err != nil {
		return err
	}
	if !dedup.IsProcessedOrAccepted(original.State) { // the other message has just become dead
		return inbox.ErrInFlight
	}
	if r.DuplicatesInboxRow(original.Key) {
		return delivery.ErrDuplicate
	}

	return delivery.ErrConflict
}
