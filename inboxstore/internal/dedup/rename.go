package dedup

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Earlier releases let a consumer keep its inbox rows when Config.Service was added, and stored the time of that rename
// in a marker row. This file looks for a message among the rows that the former name had before that time.

// LinkFormerName reports whether rows of the former name may remain.
//
// It also stores the former name in three maps of this process. formerNamesWithRows has it only while such rows may
// remain, so that Accept can skip the extra lookup otherwise. formerNamesWithHooks does the same for the records of
// its dead hook. allFormerNames always has it, because the rows of a dead
// hook and the headers of an intake's stored messages can still use the former name.
func (s *Table) LinkFormerName(ctx context.Context, consumer, former string) (rowsMayRemain bool, err error) {
	s.allFormerNames.Store(consumer, former)

	var hooksMayRemain bool
	err = s.db.InNewTx(ctx, func(ctx context.Context) error {
		// has_rows_of_former_name looks for a processed or accepted inbox row of the former name that is older than the
		// marker. It reads at most 10 rows, and also returns true if there may be more.
		if _, err := s.db.Row(ctx, "has_rows_of_former_name", []any{consumer, rowformat.RenameMarker, former}, &rowsMayRemain); err != nil {
			return err
		}

		formerHook := rowformat.DeadHookConsumer(former)
		_, err := s.db.Row(ctx, "has_rows_of_former_name", []any{consumer, rowformat.RenameMarker, formerHook}, &hooksMayRemain)
		return err
	})
	if err != nil {
		return false, inboxtx.Wrap("look for rows under the former consumer name", err)
	}

	if rowsMayRemain {
		s.formerNamesWithRows.Store(consumer, former)
	} else {
		s.formerNamesWithRows.Delete(consumer)
	}

	if hooksMayRemain {
		s.formerNamesWithHooks.Store(consumer, former)
	} else {
		s.formerNamesWithHooks.Delete(consumer)
	}

	return rowsMayRemain, nil
}

// SeenFormerly implements [inboxstore.protocol.SeenFormerly]. It tries a query without a transaction first. It repeats the lookup
// in a transaction if that query is unsupported or must be retried.
func (s *Table) SeenFormerly(ctx context.Context, key inbox.Key, former string, firsts *delivery.Firsts) (bool, error) {
	var columns inboxRowColumns
	_, err := s.db.RowWithoutTx(ctx, "find_row_of_former_name", formerArgs(key, former), columns.dest()...)
	row := columns.row()

	err = s.db.RetryInTx(sqlrun.IfRetryable, err, func() error {
		return s.db.InReadTx(ctx, func(ctx context.Context) (err error) {
			row, err = s.FindFormer(ctx, key, former)
			return err
		})
	})
	if err != nil {
		return false, inboxtx.Wrap("check for a duplicate under the former consumer name", err)
	}

	// If key.Claim is set, the inbox is delivering a message that Accept stored, and the caller would finish that message
	// as a duplicate. A row that is only accepted under the former name is not enough for that, because no handler may
	// ever process it.
	seen := row.State == Processed || (row.State == Accepted && key.Claim == nil)
	if seen {
		firsts.Add(key, row.asOriginalOf(key))
	}

	return seen, nil
}

// formerArgs returns the arguments of the statement find_row_of_former_name. That statement returns the former name's
// processed or accepted inbox row that predates the rename, and has the message ID or idempotency key of key.
func formerArgs(key inbox.Key, former string) []any {
	return []any{key.Consumer, rowformat.RenameMarker, former, key.MessageID, key.Tenant, inboxtx.Nullable(key.IdempotencyKey)}
}

// FormerName returns the name that a consumer had before its rename, or "" if LinkFormerName was not called for it.
func (s *Table) FormerName(consumer string) string {
	former, _ := s.allFormerNames.Load(consumer)
	name, _ := former.(string)
	return name
}

// FormerNameWithRows is like [Table.FormerName], but returns "" if no inbox row of that name remains.
func (s *Table) FormerNameWithRows(consumer string) string {
	former, _ := s.formerNamesWithRows.Load(consumer)
	name, _ := former.(string)
	return name
}

// FindFormer is like [Table.Find], but searches the rows that a consumer wrote under its former name before
// the rename.
func (s *Table) FindFormer(ctx context.Context, key inbox.Key, former string) (Row, error) {
	var columns inboxRowColumns
	_, err := s.db.Row(ctx, "find_row_of_former_name", formerArgs(key, former), columns.dest()...)
	return columns.row(), err
}
