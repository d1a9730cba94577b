package sqlqueue

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/cursor"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// This file connects a [storage.Gate] to its queue. A gate applies the rate and concurrency limits of a throttled
// consumer: it decides when the engine claims, and which rows.

// claimAtGate is [Queue.Claim] for a throttled consumer. The gate runs the statements. This function
// tells it where the last search stopped, and decodes the rows that it leases.
//
// scanCursor holds the queue's mark: the due time from which the next search looks for new rows. Each search advances
// it to the database's current time. A full claim ignores the mark, and finds the rows that committed late.
func (q *Queue) claimAtGate(ctx context.Context, request queue.ClaimRequest, scanCursor *cursor.Scan) ([]*queue.Row, error) {
	leaseToken := rand.Text()

	// The gate calls ScanRow for each row that it leases, even in a transaction that is then rolled back. Only the rows
	// in its final result, seqs, are returned.
	claimedBySeq := map[int64]*queue.Row{}

	// AdvanceMark sets these before each search, so they describe the gate's last search.
	var pos cursor.Position
	var began time.Time

	seqs, err := request.Options.Gate.Claim(ctx, storage.GateClaim{
		Owner:          request.Owner,
		LeaseToken:     leaseToken,
		Lease:          request.Lease,
		FreeWorkers:    request.Limit, // with a gate, the engine requests one row per free worker
		OnExpiredLease: request.Options.OnExpiredLease,
		AdvanceMark: func(databaseNow int64) (int64, bool) {
			began = time.Now()
			pos = scanCursor.BeginThrottledClaim(began, databaseNow)
			return pos.From, pos.Full
		},
		ScanRow: func(scan func(...any) error) (int64, error) {
			var row claimColumns
			if err := scan(row.inboxDest()...); err != nil {
				return 0, err
			}

			claimedBySeq[*row.seq] = q.newRow(&row, leaseToken)
			return *row.seq, nil
		},
	})
	if err != nil {
		return nil, q.wrap("claim", err)
	}

	foundRows := len(seqs) > 0

	// Report the duration, so that slow full claims run less often.
	scanCursor.Finish(pos, time.Since(began), foundRows, time.Now())

	rows := make([]*queue.Row, len(seqs))
	for i, seq := range seqs {
		rows[i] = claimedBySeq[seq]
	}

	return rows, nil
}
