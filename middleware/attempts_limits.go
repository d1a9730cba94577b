package middleware

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// This file keeps deliveries within the limits of their broker: the delivery limit and the ack
// deadline.

const maxRescues = 4

// rescue stores a message that is close to the broker's delivery limit in the retry queue, and
// reports whether the delivery can be acked. If the message cannot be stored, it is handled as
// usual. The application's middlewares do not run first, because they may be crashing the process.
func (t *turn) rescue() bool {
	if !t.record.Delivery.Rescue || !t.canQueue() {
		return false
	}
	kept, _ := t.forceQueue(t.record)
	return kept
}

// forceQueue stores the message in the retry queue without handling it. It logs a failed write.
func (t *turn) forceQueue(r identity.Record) (kept bool, err error) {
	select {
	case t.rescues <- struct{}{}:
		defer func() { <-t.rescues }()
	case <-t.ctx.Done():
		return false, t.ctx.Err()
	}
	kept, _, err = t.queue(r, delivery.Queueing{Force: true})
	if err != nil {
		t.logUnstored(err, t.record)
	}
	return kept, err
}

// delayAck delays the ack of a message that was just stored in the retry queue. It waits until the
// inbox has processed all messages with the same ordering key, for at most the subscription's
// AckDelay. This keeps the broker's backlog from moving into the database. Ending the wait early is
// safe, because the message is already stored.
func (t *turn) delayAck() {
	const minPoll, maxPoll = 5 * time.Millisecond, 250 * time.Millisecond
	end := t.began.Add(t.record.Delivery.Hold.AckDelay)
	for poll := minPoll; t.blocked != nil && time.Now().Before(end); poll = min(2*poll, maxPoll) {
		if !timeutil.Sleep(t.ctx, min(poll, time.Until(end)), t.policy.Ending, t.policy.Crowded) || !t.isBlocked(end) {
			return
		}
	}
}

func (t *turn) isBlocked(deadline time.Time) bool {
	ctx, cancel := context.WithDeadline(t.ctx, deadline)
	defer cancel()
	return t.blocked(ctx)
}
