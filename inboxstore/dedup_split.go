package inboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// sqlParts implements [ident.PartStore] for a Store. It supports consumers whose middlewares split a message
// into parts.
type sqlParts struct {
	dedup       *sqlDedup
	transitions transitions
}

// MarkSplitting records, in a separate transaction, that the consumer splits messages.
func (p sqlParts) MarkSplitting(ctx context.Context, consumer string) error {
	return p.dedup.db.Own(ctx, func(ctx context.Context) error { return p.dedup.markSplit(ctx, consumer) })
}

// markSplit inserts the consumer's split mark, an inbox row with the reserved ID [rowformat.SplitMarker].
func (s *sqlDedup) markSplit(ctx context.Context, consumer string) error {
	return s.db.Run(ctx, s.sql.nameConsumer, rowformat.DeadHookConsumer(consumer), rowformat.SplitMarker)
}

// copySplitMark marks a renamed consumer if its former name is marked.
func (s *sqlDedup) copySplitMark(ctx context.Context, former, consumer string) error {
	state, err := s.inboxState(ctx, rowformat.DeadHookConsumer(former), rowformat.SplitMarker)
	if err != nil {
		return err
	}
	if state == "" {
		return nil
	}

	return s.markSplit(ctx, consumer)
}

// IsSplitting reports whether the consumer has a split mark.
func (p sqlParts) IsSplitting(ctx context.Context, consumer string) (bool, error) {
	var state string
	args := []any{rowformat.DeadHookConsumer(consumer), rowformat.SplitMarker}
	if err := peekRow(ctx, p.dedup.db, "exists", args, &state); err != nil {
		return false, wrap("check for split messages", err)
	}
	return state != "", nil
}

// KeepRemainder stores a message in the retry queue, due after wait, in the transaction of ctx. It counts no
// failure.
func (p sqlParts) KeepRemainder(
	ctx context.Context,
	postponed inbox.Postponed,
	details delivery.Details,
	wait time.Duration,
) error {
	r := newRecord(postponed, callOptions{Details: details})
	r.fail(postponed.Error, 0)
	return p.transitions.keepRemainder(ctx, r, wait)
}
