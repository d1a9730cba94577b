package retention

import (
	"context"
	"database/sql"
	"slices"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A statement cannot compute a digest, so it takes a dead or retrying row without one for a different message than an
// inbox row with one. Such a row would stay listed after its duplicate has succeeded. The purge therefore stores the
// missing digests.
//
// No index finds these rows, so each store reads all retrying rows in its first purge, and a few pages of dead rows with
// each purge. After that, it reads only the rows that have died since. A message that was accepted before migration 12
// can die at any time, and still has no digest then.

const (
	maxBackfillPageSize = 500
	maxBackfillPages    = 20 // the most pages of dead rows that one purge reads
	backfillTxSize      = 50 // the most rows that one transaction locks
)

// digestBackfill holds the position up to which a store has supplied missing digests.
type digestBackfill struct {
	db      *sqlrun.Runner
	records *record.Table

	mu sync.Mutex

	// diedAt, in microseconds since the Unix epoch, and deadSeq identify the last dead row that was read.
	diedAt, deadSeq int64

	// retryQueue and retryID identify the last retrying row that was read.
	retryQueue, retryID string
	hasReadRetries      bool
}

// scannedRow is a row of the statement scan_dead or scan_retries.
type scannedRow[Position any] struct {
	position    Position
	seq         int64
	lacksDigest bool
}

// advanceInDead stores the missing digests in the next pages of dead rows, of at most limit rows each. It does nothing
// while another call is running.
func (b *digestBackfill) advanceInDead(ctx context.Context, limit int) error {
	if !b.mu.TryLock() {
		return nil
	}
	defer b.mu.Unlock()

	pageSize := min(limit, maxBackfillPageSize)
	for range maxBackfillPages {
		page, err := backfillPage[int64](ctx, b, "scan_dead", b.diedAt, b.deadSeq, pageSize)
		if err != nil {
			return err
		}

		if len(page) > 0 {
			last := page[len(page)-1]
			b.diedAt = last.position
			b.deadSeq = last.seq
		}
		if len(page) < pageSize {
			break
		}
	}

	return nil
}

// completeRetries stores the missing digests of all retrying rows, unless an earlier call has done so. It must precede
// the purge of inbox rows. A retry without a digest would outlive the inbox row of its processed duplicate, and run.
func (b *digestBackfill) completeRetries(ctx context.Context, limit int) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.hasReadRetries || limit <= 0 {
		return nil
	}

	var queues []string
	err := b.db.InReadTx(ctx, func(ctx context.Context) (err error) {
		queues, err = b.records.ListQueues(ctx)
		return err
	})
	if err != nil {
		return err
	}

	queues = slices.DeleteFunc(queues, func(queue string) bool { return !rowformat.IsRetryQueue(queue) || queue < b.retryQueue })
	slices.Sort(queues)

	pageSize := min(limit, maxBackfillPageSize)
	for len(queues) > 0 {
		if queues[0] != b.retryQueue {
			b.retryQueue = queues[0]
			b.retryID = ""
		}

		page, err := backfillPage[string](ctx, b, "scan_retries", b.retryQueue, b.retryID, pageSize)
		if err != nil {
			return err
		}

		if len(page) < pageSize {
			queues = queues[1:]
		} else {
			b.retryID = page[len(page)-1].position
		}
	}

	b.hasReadRetries = true
	return nil
}

// backfillPage stores the missing digests of the rows that a scan statement returns, and returns those rows.
func backfillPage[Position any](ctx context.Context, b *digestBackfill, statement string, args ...any) ([]scannedRow[Position], error) {
	scanRow := func(scan sqlrun.Scan) (row scannedRow[Position], err error) {
		err = scan(&row.position, &row.seq, &row.lacksDigest)
		return row, err
	}
	page, err := sqlrun.AllInNewTx(ctx, b.db, statement, args, scanRow, uow.ReadOnly())
	if err != nil {
		return nil, err
	}

	var lacking []int64
	for _, row := range page {
		if row.lacksDigest {
			lacking = append(lacking, row.seq)
		}
	}

	for seqs := range slices.Chunk(lacking, backfillTxSize) {
		if err := b.storeMissingDigests(ctx, seqs); err != nil {
			return nil, err
		}
	}

	return page, nil
}

// storeMissingDigests stores the digests of the given rows in a separate transaction. It skips a row that is running or
// locked, because such a row is about to change anyway.
func (b *digestBackfill) storeMissingDigests(ctx context.Context, seqs []int64) error {
	return b.db.InNewTx(ctx, func(ctx context.Context) error {
		locked, err := sqlrun.All(ctx, b.db, "lock_idle", []any{inboxtx.SeqList(seqs...)}, sqlrun.Column[int64])
		if err != nil {
			return err
		}

		for _, seq := range locked {
			if _, err := b.records.StoreMissingDigest(ctx, seq); err != nil {
				return err
			}
		}
		return nil
	}, uow.At(sql.LevelReadCommitted))
}
