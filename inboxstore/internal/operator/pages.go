package operator

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// pageOperation changes the rows with the given numbers. It returns the consumer of each row that
// it changed.
type pageOperation func(ctx context.Context, seqs []int64) (consumers []string, err error)

// changeInPages runs an operation on the given rows, in transactions of at most MaxPage rows, and in the order of their
// numbers. It returns the names that operation has returned for the changed rows, which are consumers or queues. After
// an error, the results cover the transactions that have committed, and a name can be listed more than once.
func (s *Operator) changeInPages(
	ctx context.Context,
	seqs []int64,
	operation pageOperation,
) (total outboxstore.Changed, consumers []string, err error) {
	seqs = slices.Compact(slices.Sorted(slices.Values(seqs)))
	total.Asked = len(seqs)

	for page := range slices.Chunk(seqs, outboxstore.MaxPage) {
		changed, err := s.changePage(ctx, page, operation)
		total.Changed += len(changed)
		consumers = append(consumers, changed...)
		if err != nil {
			return total, consumers, inboxtx.Wrap("change stored messages", err)
		}
	}

	slices.Sort(consumers)
	return total, slices.Compact(consumers), nil
}

// changePage runs an operation in one separate transaction, and returns the consumer of each changed row.
//
// One locked row makes the whole transaction time out and roll back. changePage then divides the page and repeats
// the operation for each part, so that the other rows are still changed. A single row that times out is skipped
// without an error.
func (s *Operator) changePage(
	ctx context.Context,
	page []int64,
	operation pageOperation,
) (changed []string, err error) {
	err = s.db.InNewTx(ctx, func(ctx context.Context) (err error) {
		changed, err = operation(ctx, page)
		return err
	})
	if err == nil {
		return changed, nil
	}
	if s.db.Work().Class(err) != dialect.LockTimeout {
		return nil, err
	}
	if len(page) == 1 {
		return nil, nil
	}

	changed = nil // the rollback has undone these changes
	for _, part := range dividePage(page) {
		more, err := s.changePage(ctx, part, operation)
		if err != nil {
			return changed, err
		}
		changed = append(changed, more...)
	}

	return changed, nil
}

// dividePage splits a page that has a locked row into up to 32 parts. Halves would take fewer statements,
// but each division waits for another lock timeout.
func dividePage(page []int64) [][]int64 {
	const maxParts = 32

	partSize := (len(page) + maxParts - 1) / maxParts
	return slices.Collect(slices.Chunk(page, partSize))
}

// changeMatchingPage applies an operation to one page of the messages that match filter.
//
// Rows that the operation cannot change stay in the list. If they filled a page, a caller that loops would get that
// page every time. changeMatchingPage therefore moves on to the next page until a row changes or the list ends.
func changeMatchingPage[Row any](
	ctx context.Context,
	filter Filter,
	list func(context.Context, Filter) ([]Row, error),
	seqOf func(Row) int64,
	operation func(context.Context, ...int64) (outboxstore.Changed, error),
) (outboxstore.Changed, error) {
	if err := filter.setDefaultsAndValidate(); err != nil {
		return outboxstore.Changed{}, err
	}

	for {
		rows, err := list(ctx, filter)
		if err != nil {
			return outboxstore.Changed{}, err
		}

		seqs := seqsOf(rows, seqOf)
		changed, err := operation(ctx, seqs...)
		if err != nil {
			return changed, err
		}
		if changed.Changed > 0 || len(rows) < filter.Limit {
			return changed, nil
		}

		filter.After = seqs[len(seqs)-1]
	}
}

// seqsOf returns the row numbers of rows.
func seqsOf[Row any](rows []Row, seqOf func(Row) int64) []int64 {
	seqs := make([]int64, len(rows))
	for i, row := range rows {
		seqs[i] = seqOf(row)
	}
	return seqs
}

func deadSeq(row DeadRow) int64 { return row.Seq }

func waitingSeq(row WaitingRow) int64 { return row.Seq }
