package inboxstore

import (
	"context"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// sqlParts implements [ident.PartStore] for a Store.
type sqlParts struct{ store *Store }

func (p sqlParts) MarkSplitting(ctx context.Context, consumer string) error {
	return p.store.runner().Own(ctx, func(ctx context.Context) error { return p.mark(ctx, consumer) })
}

func (p sqlParts) mark(ctx context.Context, consumer string) error {
	return p.store.execIfDefined(ctx, "name_consumer", rowformat.DeadHookConsumer(consumer), rowformat.SplitMarker)
}

// copyMark marks a renamed consumer if its former name is marked.
func (p sqlParts) copyMark(ctx context.Context, former, consumer string) error {
	if state, err := p.store.inboxState(ctx, rowformat.DeadHookConsumer(former), rowformat.SplitMarker); err != nil || state == "" {
		return err
	}
	return p.mark(ctx, consumer)
}

func (p sqlParts) IsSplitting(ctx context.Context, consumer string) (bool, error) {
	var state string
	if err := p.store.peekRow(ctx, "exists", []any{rowformat.DeadHookConsumer(consumer), rowformat.SplitMarker}, &state); err != nil {
		return false, fmt.Errorf("inboxstore: check for split messages: %w", err)
	}
	return state != "", nil
}

func (p sqlParts) KeepRemainder(ctx context.Context, postponed inbox.Postponed, details delivery.Details, wait time.Duration) error {
	r := newRecord(postponed, callOptions{Details: details})
	r.fail(postponed.Error, 0)
	return p.store.transitions.keepRemainder(ctx, r, wait)
}

func (s inPlace) keepRemainder(ctx context.Context, r *record, wait time.Duration) error {
	return s.writeNested(ctx, func(ctx context.Context, text textFunc) error { return s.insert(ctx, r, wait, text) })
}
