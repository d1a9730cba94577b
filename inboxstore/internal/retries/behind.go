package retries

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
)

// StoreBehind stores the broker's message r in the retry queue, in the transaction of ctx. head is the ID of the first
// unfinished message with its ordering key, or "".
//
// kept reports that the inbox has the message, and will deliver it. hasCopy reports that r may run now instead of its
// own retry. If both are false, r must run too.
func (s *Transitions) StoreBehind(
	ctx context.Context,
	r *record.Record,
	head string,
	queueing delivery.BehindOptions,
	escape inboxtx.Escape,
) (kept, hasCopy bool, err error) {
	redundant, state, err := s.isRedundant(ctx, r)
	if err != nil {
		return false, false, err
	}

	// The inbox stage will skip the message, or store it as a conflict. With AlwaysStore, the delivery may not get that
	// far, so a message that can be a conflict waits in the retry queue.
	mustAwaitKey := !redundant && queueing.AlwaysStore
	if state == dedup.Processed && !mustAwaitKey {
		return false, false, nil
	}
	if redundant { // Accept has stored the message
		return true, false, nil
	}

	// With FailIfBlocked, the caller does not want a blocked message stored.
	if queueing.FailIfBlocked {
		return false, false, delivery.ErrBlocked
	}

	// known is the stored row with the ID of r, if any. compareOrInsert fails if that row holds a different message.
	known, verdict, err := s.compareOrInsert(ctx, r, escape)
	if err != nil {
		return false, false, err
	}

	// If the broker redelivers a failed message whose retry is the head, the redelivery overtakes nothing. It may
	// run now instead of that retry.
	ownRetryIsFirst := head == r.Key.MessageID
	if ownRetryIsFirst && !queueing.AckIfStoredFirst && !queueing.AlwaysStore {
		retry, err := s.records.ReadRetryingOrDead(ctx, r)
		if err != nil {
			return false, false, err
		}
		if yieldsToRedelivery(retry) {
			return false, true, nil
		}
	}

	// The caller will ack the delivery, which is unsafe while a subscriber is delivering the stored row and may
	// still delete it unprocessed.
	if err := r.RequireSafeToAck(known); err != nil {
		return false, false, err
	}

	// LeaveRow means that r is a duplicate of a stored message that has not run yet, whose row stays as it is.
	if verdict == ident.LeaveRow {
		if err := s.deleteSuperseded(ctx, r); err != nil {
			return false, false, err
		}
		return true, false, s.setMustRun(ctx, r)
	}

	// insert_blocked appends r to the retry queue, unless that queue already has its ID.
	return true, false, s.enqueue(ctx, r, escape, "insert_blocked", keyArgs(r)...)
}

// yieldsToRedelivery reports whether a redelivery may run now instead of the stored message known. It may if known is
// nil, or has failed and only waits out its backoff. A stored message that has never failed must keep its due time.
func yieldsToRedelivery(known *record.Record) bool { return known == nil || known.Attempts > 0 }
