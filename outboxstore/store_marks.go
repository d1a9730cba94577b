package outboxstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// mark records that a row in the state [Forwarded], which normally means published, was canceled or erased. A canceled
// row has that state so that no version of this library publishes it, not even one that predates Cancel. Only its mark,
// in outbox_messages_marks (migration 3), distinguishes it from a published row.
type mark struct{ canceled, erased bool }

// readMarks returns the marks of the given rows by sequence number. It reads them in the transaction of ctx if there is
// one.
//
// table is nil in an inbox queue. The table of marks is also optional, and Append, Find and List must work without it.
// readMarks therefore returns no marks and no error if table is nil, or if the table or its privileges are missing.
func readMarks(ctx context.Context, table *optional.Feature, seqs []int64) (map[int64]mark, error) {
	if len(seqs) == 0 || table == nil {
		return nil, nil
	}

	list := sqlrun.JSON(seqs)
	marks := map[int64]mark{}

	// The callback fills marks, so the list that Query returns is not needed.
	_, err := optional.Query(ctx, table, "marks", []any{list}, func(scan sqlrun.Scan) (seq int64, err error) {
		var m mark
		err = scan(&seq, &m.canceled, &m.erased)
		marks[seq] = m
		return seq, err
	})
	if errors.Is(err, errors.ErrUnsupported) {
		return nil, nil
	}

	return marks, err
}

// applyMarks reads the marks of items in one query, and calls apply for each item that has one. Append, Find and List
// use it on their different result types. seq returns an item's sequence number, and whether the item can have a mark.
// If none can, no query runs.
func applyMarks[T any](
	ctx context.Context, table *optional.Feature, items []T,
	seq func(*T) (int64, bool), apply func(*T, mark),
) error {
	var seqs []int64
	for i := range items {
		if n, ok := seq(&items[i]); ok {
			seqs = append(seqs, n)
		}
	}

	marks, err := readMarks(ctx, table, seqs)
	if err != nil {
		return fmt.Errorf("read marks: %w", err)
	}

	for i := range items {
		if n, ok := seq(&items[i]); ok && marks[n] != (mark{}) {
			apply(&items[i], marks[n])
		}
	}

	return nil
}
