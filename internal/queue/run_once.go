package queue

import (
	"context"
	"errors"
)

// RunOnce claims up to Batch rows, delivers them one by one in the calling goroutine, and returns the number completed.
// If ctx is canceled or the destination is down, it stops before the next row and releases the rest. It starts no
// goroutines, so it renews leases only between rows.
//
// If the destination panics, RunOnce writes the results of the other rows and lets the panic continue.
func (e *Engine) RunOnce(ctx context.Context) (int, error) {
	// A speculative claim may stop after a cheap check for rows. RunOnce always runs the real claim.
	const speculative = false
	perKey := e.cfg.Batch // one ordering key may fill the whole claim
	rows, err := e.claim(ctx, e.cfg.Batch, perKey, speculative)
	if err != nil {
		return 0, err
	}

	returned := false
	defer func() {
		if !returned { // the destination panicked, or called runtime.Goexit
			e.releaseRemaining()
			_ = e.flush(ctx) // the panic takes precedence; unreleased leases expire
		}
	}()

	// Only this goroutine uses the engine, so its fields can be read without e.mu.
	var renewErr error
	for i, row := range rows {
		if ctx.Err() != nil || e.cfg.Supervisor.IsDown() {
			break
		}
		if !row.isQueued() {
			continue // for example, an earlier row of its ordering key has failed
		}

		renewErr = errors.Join(renewErr, e.renewIfDue(ctx))

		// A cancellation of ctx takes effect between rows, and does not interrupt a delivery. The result is not needed:
		// after a failure, the later rows of that ordering key are no longer queued, and are skipped.
		e.deliverFirst(context.WithoutCancel(ctx), laneOfFirst(rows[i:]))
	}

	// No delivery follows that could explain a held row's failure, so decide those rows now. Then release the rows that
	// were not tried, and write all results.
	e.cfg.Supervisor.DecideHeld()
	e.releaseRemaining()
	flushErr := e.flush(ctx)
	returned = true

	return int(e.completed), errors.Join(renewErr, flushErr, ctx.Err())
}

// laneOfFirst returns the first row, followed by the later rows that have its ordering key.
func laneOfFirst(rows []*Row) []*Row {
	key := rows[0].Envelope.OrderingKey
	lane := rows[:1:1]
	if key == "" {
		return lane
	}

	for _, row := range rows[1:] {
		if row.Envelope.OrderingKey == key {
			lane = append(lane, row)
		}
	}

	return lane
}
