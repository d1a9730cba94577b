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

// SetGate passes all claims to gate. The forwarder then leases a row only for a free worker, because a
// leased row counts as running. Call it before the forwarder runs.
func (a forwarderAPI) SetGate(gate storage.Gate) {
	a.forwarder.gate = gate
	a.forwarder.refill = refillThresholds{maxHeld: a.forwarder.cfg.Workers, minClaim: 1, minWrite: 1}
}

// awaitGate waits until the next claim is due. The gate sets an earliest and a latest time, between
// which a new message or a finished delivery ends the wait.
func (r *forwarderRun) awaitGate(ctx context.Context) {
	pace := r.f.gate.Pace()

	var deliveryFinished wakeSignal // stays nil unless that may cause a claim before the earliest time
	if pace.OnFinish {
		deliveryFinished = r.unblocked
	}
	if elapsed := timeutil.Sleep(ctx, time.Until(pace.Earliest), deliveryFinished); !elapsed {
		return
	}

	wait := r.pollAfter(quickPolls)
	if !pace.Latest.IsZero() {
		wait = time.Until(pace.Latest)
	}
	r.awaitRows(ctx, wait)
}

// claimAtGate is [Store.Claim] for a throttled consumer. The gate runs the statements. This function
// tells it where the last search stopped, and decodes the rows that it leases.
func claimAtGate(ctx context.Context, request ClaimRequest, marks *cursor.Scan, opts storage.Options) ([]Claimed, error) {
	receipt := rand.Text()
	read := map[int64]Claimed{} // can include the rows of a transaction that was rolled back
	var pos cursor.Position
	var began time.Time

	seqs, err := opts.Gate.Claim(ctx, storage.GateClaim{
		Owner:   request.Owner,
		Receipt: receipt,
		Lease:   request.Lease,
		Workers: request.Limit,
		Expired: opts.Expired,
		Mark: func(now int64) (int64, bool) {
			began = time.Now()
			pos = marks.NextAt(began, now)
			return pos.From, pos.Full
		},
		Read: func(scan func(...any) error) (int64, error) {
			var row claimedRow
			if err := scan(row.dest()...); err != nil {
				return 0, err
			}

			read[*row.seq] = row.claimed(receipt)
			return *row.seq, nil
		},
	})
	if err != nil {
		return nil, wrap("claim", err)
	}

	foundRows := len(seqs) > 0
	marks.Finish(pos, time.Since(began), foundRows, time.Now())

	rows := make([]Claimed, len(seqs))
	for i, seq := range seqs {
		rows[i] = read[seq]
	}

	return rows, nil
}
