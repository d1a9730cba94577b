package identity

import (
	"context"
	"crypto/sha256"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// A Strategy names the rows of one delivery: it chooses the ID and key under which middleware.Attempts stores the
// message. That is not obvious, because the application's middlewares can change both, and a message may have to be
// stored before it has passed them. ctx is the delivery's context before those middlewares. A key is provisional until
// the inbox stage has confirmed it.
type Strategy interface {
	// RecordForWaiting returns the record of a message that is stored before its handler runs.
	RecordForWaiting(ctx context.Context) Record
	// RecordForPaused is like RecordForWaiting, for a message whose consumer is paused. If duplicate is true, the
	// caller acks the message instead of storing it. known reports whether an ID is processed or accepted. After an
	// error, the message must stay in its broker.
	RecordForPaused(ctx context.Context, known func(inbox.Key) bool) (r Record, duplicate bool, err error)
	// RecordForQueue completes a record for the store's Behind method, which stores a message behind the earlier
	// messages with its ordering key.
	RecordForQueue(ctx context.Context, r Record) Record
	// RecordAfterIDTaken returns the record with which to call Behind again, after Behind has rejected r because
	// another message has the row with its ID. errIDTaken is that error, a [delivery.ErrIDTaken].
	RecordAfterIDTaken(ctx context.Context, r Record, errIDTaken error) Record

	// RecordForFailed returns the record of a message whose delivery has failed.
	RecordForFailed(ctx context.Context) Record
	// Duplicate reports whether the failed message r must be acked instead of being stored, and under which
	// key. known reports whether a key is processed or accepted.
	Duplicate(r Record, known func(inbox.Key) bool) (inbox.Key, bool)
	// Bury calls write with the dead row of r. If write's second argument is set, the message may be processed,
	// so its dead hook must not run. hasHook is set if the hook would otherwise run.
	Bury(r Record, hasHook bool, write func(row Record, mayBeProcessed bool) error) error

	// RedeliveryOf returns the overdue messages of which this delivery is a redelivery. known lists the overdue messages
	// with the delivery's ID, key and payload, and is not empty. equal lists those of them that also have its metadata.
	RedeliveryOf(ctx context.Context, known, equal []*Overdue) []*Overdue
}

// Overdue is a failed message that was stored after its ack deadline. The ack came too late, so the broker redelivers
// the message although the inbox has it. middleware.Attempts remembers it to recognize that redelivery.
type Overdue struct {
	ID, RowID     string            // as delivered, and as stored
	PayloadDigest [sha256.Size]byte // a digest of the delivered key and the payload
	ContentDigest [sha256.Size]byte // a digest that also covers the metadata
	Key           inbox.Key         // after the application's middlewares
	Err           error             // the error that those middlewares received
	Cause         error             // the cause of the context's cancellation; Watermill's Retry returns it instead of Err

	Acked             atomic.Bool // a redelivery was acked in time, so the broker sends no more
	MiddlewareTooSlow atomic.Bool // a middleware has exceeded the deadline, so another run would reveal no key
}

// Plain is the default [Strategy]. It names a row by what the delivery has shown so far, and never runs the
// application's middlewares. If a message may or may not be a copy of a stored message, it gets a separate row, and the
// inbox stage decides when that row is delivered; see [MayBeRedundantRow]. Entered is the result of [Resolver.Enter].
type Plain struct{ Entered *Record }

// RecordForWaiting returns the identity with which the message entered, because it has not passed the middlewares yet.
func (p Plain) RecordForWaiting(context.Context) Record { return *p.Entered }

// RecordForPaused reports a duplicate only if the message's final ID, or the ID of its separate row, is known. It never
// fails.
func (p Plain) RecordForPaused(_ context.Context, known func(inbox.Key) bool) (r Record, duplicate bool, err error) {
	r = *p.Entered
	duplicate = known(r.Key)
	if !duplicate || r.Details.KeyConfirmed {
		return r, duplicate, nil
	}

	// The ID is known but provisional, so a middleware may still change it, and the message may be new. It therefore
	// gets a separate row. It is a duplicate only if that row's ID is known too, for example because an equal copy had
	// that row and an operator has canceled it.
	r = r.InSeparateRow(nil)
	return r, known(r.Key), nil
}

// RecordForQueue adds to r what its later delivery needs; see [Record.WithOrigin]. It also keeps the store from
// assuming that IDs are stable: the queued message has not passed the middlewares, and sharing a row with a different
// message would lose one of them.
func (Plain) RecordForQueue(ctx context.Context, r Record) Record {
	r = r.WithOrigin(ctx)
	if r.Details.IDStability == delivery.IDsStable && !r.Details.GeneratedID {
		r.Details.IDStability = delivery.IDsUnknown // a middleware may change only some IDs
	}
	return r
}

// RecordAfterIDTaken gives the message a separate row, because the row with its ID must not be replaced.
func (Plain) RecordAfterIDTaken(_ context.Context, r Record, errIDTaken error) Record {
	return r.InSeparateRow(errIDTaken)
}

// RecordForFailed returns the record under the message's confirmed key, or under its provisional key if it has not
// reached the inbox stage. It adds what the retry needs; see [Record.WithOrigin].
func (p Plain) RecordForFailed(ctx context.Context) Record {
	r := *p.Entered

	// If the message has reached the inbox stage, the key that was computed there replaces the provisional key.
	if key, ok := r.Delivery.ConfirmedKey(); ok {
		// A middleware that deduplicates may remember this run, and ack the retry without calling the handler. PassedOn
		// keeps that ack from counting as a success.
		r.Details.PassedOn = r.Delivery.Result().PassedOn
		if key != r.Key || !r.Details.KeyConfirmed {
			r = r.WithKey(key)
		}
	}

	return r.WithOrigin(ctx)
}

// Duplicate looks the failed message up, because a duplicate can fail in a middleware, before or after the inbox stage.
// Storing it would retry a message that is already processed.
func (Plain) Duplicate(r Record, known func(inbox.Key) bool) (inbox.Key, bool) {
	if r.Delivery.Result().FailedInside { // the inbox stage has not skipped it as a duplicate
		return inbox.Key{}, false
	}

	key := r.MessageKey()
	return key, known(key)
}

// Bury writes the dead row without further checks. Plain assumes that no middleware changes IDs, so the message cannot
// have been processed under another ID, and its dead hook may run.
func (Plain) Bury(r Record, _ bool, write func(Record, bool) error) error {
	const mayBeProcessed = false
	return write(r.ForDeadHook(r.MessageKey().MessageID), mayBeProcessed)
}

// RedeliveryOf returns the overdue messages of which the delivery is the broker's redelivery. If there are any, the
// caller acks the delivery without running the handler.
//
// A delivery with equal metadata is a redelivery. If only the metadata differs, a middleware might tell the two
// messages apart, so the first such delivery runs. If it becomes overdue too, known has several entries. That suggests
// that the broker changes the metadata of each redelivery, so further deliveries count as redeliveries.
func (p Plain) RedeliveryOf(_ context.Context, known, equal []*Overdue) []*Overdue {
	if len(equal) > 0 {
		return equal
	}

	// A run would only serve to learn the key that the middlewares give this delivery. That key is either known
	// already, or a middleware is too slow to reveal it before the deadline.
	runWouldRevealNothing := p.Entered.Details.KeyConfirmed || known[0].MiddlewareTooSlow.Load()
	if runWouldRevealNothing || len(known) > 1 {
		return known
	}

	return equal // which is empty here, so the delivery runs
}
