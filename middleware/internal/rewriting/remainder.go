package rewriting

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/pipeline"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A middleware can split a stored message into parts, and give one of them the ID of the message's row. That part's
// commit finishes the row, so a failure or crash would lose the later parts. This file keeps the message in a
// separate row, the remainder, until all parts have succeeded.
//
// A consumer is marked as splitting once it is known to give a message's ID to a part; see marks.go. For a marked
// consumer, withRemainderWrites stores the remainder in that part's own transaction. For any other consumer, the split
// shows only when the second part arrives, and NextPart stores the remainder then.

// remainderDelay is how long after its insert the remainder becomes due. A successful delivery deletes the remainder,
// so this is how long the remaining parts wait after a crash.
const remainderDelay = time.Minute

// remainderRecord returns the record of a separate row for a message that the inbox delivers. A part with the
// ID of the delivered row finishes that row, so the other parts need the separate row. ok is false if
// the message cannot have such a part.
func (w *Watcher) remainderRecord() (remainder identity.Record, ok bool) {
	r := *w.Entered
	d := r.Delivery
	details := &r.Details
	id := r.Key.MessageID

	// A broker's message has no row that a part could finish.
	if d.Stored == nil {
		return r, false
	}

	// No part has an ID that the library has generated for a row.
	_, digested := identity.CutDigest(id)
	hasGeneratedDigest := digested && details.GeneratedID
	if hasGeneratedDigest || rowformat.IsReused(id) {
		return r, false
	}

	// The row lists the IDs of the parts from earlier deliveries, and d lists those that it has seen. Either list can
	// be incomplete, because a run ends at its first failure, so the longer one is used.
	parts := partsOf(r)
	if seen := d.PartIDs(); len(seen) > len(parts) {
		parts = seen
	}

	if !slices.Contains(parts, id) {
		if !w.treatsAsSplit() {
			return r, false
		}

		// The consumer is known to give a message's ID to a part, so assume such a part here too.
		parts = append(parts, id)
	}

	// The remainder keeps the message's ordering key, but not the lease on the delivered row.
	details.OrderingKey = d.Stored.OrderingKey
	r.Key.Claim = nil

	if identity.HasFixedKey(d.Stored) {
		// The message is deduplicated under the key in its row, as one from Accept is. Its remainder is stored like a
		// broker's failed message, under "ID#DIGEST", and FromAccepted records where it came from. Undecorated makes
		// the subscriber decorators' changes apply on each retry. For PassedOn, see below.
		//
		// An older release, which writes row format 2, may deliver the remainder and must skip the processed first
		// part. TransportID tells that release to rely on the stored ID, whatever the application's MessageID function
		// returns. The ID is stored in InnerID, and is also the source of the digest.
		details.Origin = rowformat.Origin{
			Broker:       true,
			Undecorated:  true,
			FromAccepted: true,
			TransportID:  true,
			InnerID:      id,
			Parts:        encodeParts(parts...),
		}
		details.PassedOn = true
		return r.WithDigest(id), true
	}

	// InnerID is needed only if the delivered row has another ID than the one with which the message first arrived.
	details.InnerID = ""
	if details.DeliveredID != "" {
		details.InnerID = id
	}

	// The row's key may be that of one part, so it is not confirmed for the whole message. PassedOn records that the
	// middlewares have seen the message. A deduplicating middleware may later ack the remainder without calling the
	// handler, and PassedOn turns that ack into a failure, so that the parts are not lost.
	details.Parts = encodeParts(parts...)
	details.KeyConfirmed = false
	details.PassedOn = true
	return r.WithDigest(r.ContentDigest()), true
}

// NextPart is called when the application's middlewares pass on a second or later message for one delivery. If a part
// has had the message's own ID, it marks the consumer, also in the store. If that part has finished the delivered row
// without storing the remainder, NextPart stores it now. After an error, msg must not run.
func (w *Watcher) NextPart(msg *message.Message) error {
	d := w.Entered.Delivery
	w.Consumers.Key(msg) // records the part's ID in d

	if !d.HasPartWithOwnID() {
		return nil
	}

	w.markIfSplit(d)
	if _, ok := w.remainderRecord(); !ok || w.hasRemainder.Load() {
		return nil
	}

	// If the delivered row is processed, the earlier part has committed before the consumer was marked, and has stored
	// no remainder. Detach makes the write commit separately, whatever happens to the next part.
	state, err := w.Host.State(w.Entered.Key)
	if state == inbox.StateHandled {
		err = w.storeRemainder(uow.Detach(w.Context))
	}
	if err != nil {
		return fmt.Errorf("%w: %w", inbox.ErrStore, err)
	}

	return nil
}

// withRemainderWrites wraps next for a message that the inbox delivers. If a part finishes the message's row, the same
// transaction stores the remainder, because a crash would otherwise lose the later parts. When all parts have
// succeeded, the wrapper deletes the remainder.
func (w *Watcher) withRemainderWrites(next message.HandlerFunc) message.HandlerFunc {
	d := w.Entered.Delivery
	deliveredRowKey := idOnlyKey(w.Entered.Key)

	// Another process may have marked the consumer, so read the mark from the store if that is due.
	w.RefreshMark()

	return func(msg *message.Message) ([]*message.Message, error) {
		// d.BeforeCommit runs in the transaction of each part that has succeeded. It holds a single function, so the
		// replacement must call the one that an outer stage has set, and that function is restored afterward.
		outer := d.BeforeCommit.Load()
		beforeCommit := func(ctx context.Context, key inbox.Key) error {
			if idOnlyKey(key) == deliveredRowKey && w.isMarkedSplitting() {
				err := w.storeRemainder(ctx)

				// The error does not fail the part if the store reports a duplicate or nothing to move, or if the
				// handler has ended the transaction itself.
				if err != nil && !pipeline.MayCommitDespite(err) {
					return fmt.Errorf("store the remaining parts: %w", err)
				}
			}

			if outer == nil {
				return nil
			}

			return (*outer)(ctx, key)
		}
		previous := d.BeforeCommit.Swap(&beforeCommit)
		defer d.BeforeCommit.Store(previous)

		produced, err := next(msg)

		// If all parts have succeeded, Retire deletes the remainder. The outcome is checked too, because a middleware
		// can drop the error of a part.
		outcome, _ := d.Outcome()
		succeeded := err == nil && outcome != delivery.Failed
		if succeeded && w.hasRemainder.Load() {
			remainder, _ := w.remainderRecord()
			w.Host.Retire(remainder.Key)
		}

		return produced, err
	}
}

// storeRemainder stores the remainder of a running message in the retry queue, in the transaction of ctx if there is
// one. It sets w.hasRemainder, so that NextPart does not store the row again and withRemainderWrites deletes it after a
// success. It does nothing for a custom store, whose Consumers.Parts is nil.
func (w *Watcher) storeRemainder(ctx context.Context) error {
	r, ok := w.remainderRecord()
	if !ok || w.Consumers.Parts == nil {
		return nil
	}

	p := r.Delivery.ToPostponed(r.Key, r.Topic, r.Details)
	p.Error = "a part of the message is processed, but its delivery has not finished"

	if err := w.Consumers.Parts.KeepRemainder(ctx, p, r.Details, remainderDelay); err != nil {
		return err
	}

	w.hasRemainder.Store(true)
	return nil
}

// FailRemainder records a failure in a separate row, if a part has finished the row from which the inbox
// delivers the message. If moved is true, the delivery can be acked.
func (w *Watcher) FailRemainder(cause error) (moved bool, err error) {
	remainder, ok := w.remainderRecord()
	if !ok {
		return false, nil
	}

	var state inbox.State
	err = w.Host.RetryUntilAvailable(func() (err error) {
		state, err = w.Host.State(w.Entered.Key)
		return err
	})
	if state != inbox.StateHandled { // the lookup has failed, or no part has finished the row
		return false, err
	}

	// A failure that is not transient counts as an attempt. Fail stores the remainder as retrying or dead.
	if !inbox.Transient(cause) {
		if err := w.Host.Fail(remainder, cause); err == nil {
			return true, nil
		}
	}

	// The failure does not count, or could not be written. A nack would not repeat the delivery of a finished
	// row, so the remainder must be stored even if that means waiting out an outage.
	err = w.Host.RetryUntilAvailable(func() (err error) {
		moved, err = w.Host.Requeue(remainder, cause)

		// Stop retrying, because waiting fixes neither error: the store cannot requeue, or the message was erased,
		// which it reports as ErrInFlight.
		if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, inbox.ErrInFlight) {
			return nil
		}
		return err
	})
	return moved, err
}
