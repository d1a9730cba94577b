package inboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// An application's middleware can split a message by calling the next handler once for each piece, called a part.
// If one part keeps the message's own ID, that part's commit marks the ID as processed, although a later part can
// still fail. The stages normally ack a failed message whose ID is processed, which would lose the later parts. A
// consumer's split marker tells the stages of every process not to trust a processed ID for that consumer. The rules
// are in package middleware/internal/rewriting.

// sqlParts implements the interface PartStore of package internal/consume/identity for a Store.
type sqlParts struct {
	dedup       *sqlDedup
	transitions transitions
}

// MarkSplitting inserts the consumer's split marker. The stages call it when they see a part with the ID of its
// message. It uses a separate transaction, so the marker stays if the delivery rolls back.
func (p sqlParts) MarkSplitting(ctx context.Context, consumer string) error {
	return p.dedup.db.InNewTx(ctx, func(ctx context.Context) error { return p.dedup.insertSplitMarker(ctx, consumer) })
}

// insertSplitMarker inserts the consumer's split marker, an inbox row with the reserved ID [rowformat.SplitMarker].
//
// The row is stored under the name of the consumer's dead hook. Under the consumer's own name, a later rename would
// mistake it for a message of the former name. The statement insertMarker (name_consumer in the SQL) inserts the row
// unless it exists, in a state that is never purged.
func (s *sqlDedup) insertSplitMarker(ctx context.Context, consumer string) error {
	return s.db.Run(ctx, s.sql.insertMarker, rowformat.DeadHookConsumer(consumer), rowformat.SplitMarker)
}

// copySplitMarker gives a renamed consumer a split marker if its former name has one, because a new name does not
// change what the consumer's middlewares do.
func (s *sqlDedup) copySplitMarker(ctx context.Context, former, consumer string) error {
	state, err := s.inboxState(ctx, rowformat.DeadHookConsumer(former), rowformat.SplitMarker)
	if err != nil {
		return err
	}
	if state == "" { // the former name has no marker
		return nil
	}

	return s.insertSplitMarker(ctx, consumer)
}

// IsSplitting reports whether the consumer has a split marker.
func (p sqlParts) IsSplitting(ctx context.Context, consumer string) (bool, error) {
	var state string
	args := []any{rowformat.DeadHookConsumer(consumer), rowformat.SplitMarker}
	if err := peekRow(ctx, p.dedup.db, stmtReadInboxState, args, &state); err != nil {
		return false, wrap("check for split messages", err)
	}
	return state != "", nil
}

// KeepRemainder stores a split message in the retry queue, due after wait, in the transaction of ctx. It counts no
// failure.
//
// When the inbox delivers a stored message, the part with the message's own ID finishes the message's row. After a
// crash, no row would be left to deliver the later parts. This extra row, the remainder, commits together with that
// part, and keeps the message until all parts have succeeded.
func (p sqlParts) KeepRemainder(
	ctx context.Context,
	postponed inbox.Postponed,
	details delivery.Details,
	wait time.Duration,
) error {
	r := newRecord(postponed, callOptions{Details: details})

	const failedDeliveries = 0
	r.setFailure(postponed.Error, failedDeliveries)
	return p.transitions.storeRemainder(ctx, r, wait)
}
