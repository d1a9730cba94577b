package outboxstore

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/base/timeutil"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/cursor"
)

// This file connects a [storage.Gate] to a forwarder and to its queue. A gate applies the rate and
// concurrency limits of a throttled consumer: it decides when the forwarder claims, and which rows.

// SetGate makes gate run all claims of the forwarder. The inbox's subscriber calls it for a throttled consumer, before
// the forwarder runs.
//
// It also stops the forwarder from claiming ahead of its workers. The gate counts every leased row as running, so a
// row that waited for a worker would use up the concurrency limit. For the same reason, each result is written
// without waiting for others (minWriteRows), and one free worker is enough for a claim (minClaimRows).
func (a forwarderAPI) SetGate(gate storage.Gate) {
	a.forwarder.gate = gate
	a.forwarder.refill = refillThresholds{maxLeased: a.forwarder.cfg.Workers, minClaimRows: 1, minWriteRows: 1}
}

// awaitGate waits until the next claim is due. The gate sets an earliest and a latest time, between
// which a new message or a finished delivery ends the wait.
func (r *forwarderRun) awaitGate(ctx context.Context) {
	pace := r.f.gate.Pace()

	// With OnFinish, a finished delivery allows a claim even before the earliest time. r.rowsUnblocked is signaled when
	// the result of a delivery has been written.
	var deliveryFinished wakeSignal // if nil, it never ends the sleep
	if pace.OnFinish {
		deliveryFinished = r.rowsUnblocked
	}
	if elapsed := timeutil.Sleep(ctx, time.Until(pace.Earliest), deliveryFinished); !elapsed {
		return
	}

	// Without a latest time, wait as long as an idle forwarder does: one whose last quickPollCount claims found no
	// rows.
	wait := r.pollInterval(quickPollCount)
	if !pace.Latest.IsZero() {
		wait = time.Until(pace.Latest)
	}
	r.awaitRows(ctx, wait)
}

// claimAtGate is [Store.Claim] for a throttled consumer. The gate runs the statements. This function
// tells it where the last search stopped, and decodes the rows that it leases.
//
// scanCursor holds the queue's mark: the due time from which the next search looks for new rows. Each search advances
// it to the database's current time. A full claim ignores the mark, and finds the rows that committed late.
func claimAtGate(
	ctx context.Context, request ClaimRequest, scanCursor *cursor.Scan, opts storage.ClaimOptions,
) ([]Claimed, error) {
	leaseToken := rand.Text()

	// The gate calls ScanRow for each row that it leases, even in a transaction that is then rolled back. Only the rows
	// in its final result, seqs, are returned.
	claimedBySeq := map[int64]Claimed{}

	// AdvanceMark sets these before each search, so they describe the gate's last search.
	var pos cursor.Position
	var began time.Time

	seqs, err := opts.Gate.Claim(ctx, storage.GateClaim{
		Owner:          request.Owner,
		LeaseToken:     leaseToken,
		Lease:          request.Lease,
		FreeWorkers:    request.Limit, // after SetGate, the forwarder requests one row per free worker
		OnExpiredLease: opts.OnExpiredLease,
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

			claimedBySeq[*row.seq] = row.toClaimed(leaseToken)
			return *row.seq, nil
		},
	})
	if err != nil {
		return nil, wrap("claim", err)
	}

	foundRows := len(seqs) > 0

	// Report the duration, so that slow full claims run less often.
	scanCursor.Finish(pos, time.Since(began), foundRows, time.Now())

	rows := make([]Claimed, len(seqs))
	for i, seq := range seqs {
		rows[i] = claimedBySeq[seq]
	}

	return rows, nil
}
