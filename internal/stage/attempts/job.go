package attempts

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// job is the state of one delivery in [Stage]. The components of an [executor] share it, and use its methods to read
// the store.
type job struct {
	*Stage
	ctx     context.Context // the message's context before the application's middlewares
	attempt attemptState    // the value in ctx, through which Number finds this delivery
	msg     *message.Message
	record  identity.Record // as identified before the application's middlewares
	policy  deliveryPolicy  // does not change after newExecutor

	advanceCount int  // the count that CountBeforeStart has given the current attempt, or 0
	hasCountedID bool // this delivery has written a failure count under the ID of record
}

// deliveryPolicy is the [Policy] of a delivery, with its defaults applied.
type deliveryPolicy struct {
	Policy
	gracePeriod time.Duration // for this long after the first failure, errors that request a delay do not count
	// keepsOrderInRetryQueue is set if the subscription preserves the order through the retry queue; see
	// [delivery.OrderingPlan].
	keepsOrderInRetryQueue bool
	crowded                <-chan struct{} // see [PolicyFunc]
}

// newPolicy returns the application's policy for the message, completed with the defaults and with the ordering
// that its subscription needs.
func (j *job) newPolicy() deliveryPolicy {
	p := deliveryPolicy{CountBeforeStart: j.cfg.CountBeforeStart}
	if j.cfg.Retry != nil {
		p.Policy, p.crowded = j.cfg.Retry(j.msg)
	}

	// The grace period depends on whether the application has set MaxAttempts, so it precedes that default.
	p.gracePeriod = p.computeGracePeriod()
	if p.MaxAttempts == 0 {
		if len(p.Pauses) > 0 {
			p.MaxAttempts = len(p.Pauses) + 1
		} else {
			p.MaxAttempts = j.cfg.Max
		}
	}

	// A subscription that delivers in order provides a default ordering key. A failed message is stored under that key,
	// so that later messages queue behind it. Aside means that a failed message waits in the retry queue instead of
	// staying unacked. A policy that already has Aside is not changed.
	d := j.record.Delivery
	deliversInOrder := d.Ordering.DefaultKey != ""
	if deliversInOrder && !p.Aside {
		p.keepsOrderInRetryQueue = true
		p.Aside = !d.Ordering.LeavesUnacked
		p.OrderingKey = cmp.Or(p.OrderingKey, d.Ordering.DefaultKey)
	}

	// If package kafka is used without package router, the Kafka record's key becomes the ordering key, so that later
	// records with that key wait behind a stored one. An in-flight slot shows that the message comes from package
	// kafka, so its context has a record.
	fromRouter := d.Subscription != nil
	storesWithoutKey := p.Aside && p.OrderingKey == ""
	if storesWithoutKey && !fromRouter && j.inFlightSlot() != nil {
		p.OrderingKey = rowformat.StorableKey(string(introspect.RecordIn(j.ctx).Key))
	}

	return p
}

// inFlightSlot returns the message's place in its subscriber's in-flight limit, or nil if the subscriber has no such
// slots.
func (j *job) inFlightSlot() delivery.Slot {
	// If the message arrived with the context of another delivery, an in-process broker has passed that context on. The
	// slot in it belongs to the other delivery.
	if delivery.FromContext(j.record.Delivery.Context) != nil {
		return nil
	}
	return delivery.BrokerInfoIn(j.ctx).Slot
}

// isIdentified reports whether the message was decoded and has a key that the store accepts.
func (j *job) isIdentified() bool {
	return j.record.Key.Validate() == nil && delivery.UnreadableIn(j.ctx) == nil
}

// hasValidID reports whether the store accepts the ID with which the message was delivered.
func (j *job) hasValidID() bool { return identity.ValidID(j.record.Key.MessageID) }

// hasInboxSubscriber reports whether the handler's settings ensure that an inbox subscriber delivers the consumer's
// stored messages.
//
// The store needs the result if the broker redelivers a message that is already in the retry queue, and the redelivery
// fails. With an inbox subscriber, the redelivery is acked without being counted, because the stored message will run.
// Without one, the store permits such an ack only if the stored row is leased or not due yet.
func (j *job) hasInboxSubscriber() bool {
	d := j.record.Delivery
	if fromRouter := d.Subscription != nil; fromRouter {
		return !d.SkipsStored
	}

	// On a plain Watermill router, only these settings require an inbox subscriber.
	return j.policy.Aside || j.policy.OrderingKey != ""
}

// storeContext returns the context for recording a failure. It is not canceled with the delivery's context.
func (j *job) storeContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(j.ctx), failure.WriteTimeout)
}

// mustStopWaiting reports whether the delivery must stop waiting, for example because of a shutdown.
func (j *job) mustStopWaiting() bool {
	select {
	case <-j.policy.Ending:
		return true
	default:
		return j.record.Delivery.Interrupted()
	}
}

// countsBeforeStart reports whether CountBeforeStart applies to the delivery. That setting counts a failure before the
// handler runs, so that a crash uses up an attempt. It needs a limit of attempts, and a key that the store accepts.
func (j *job) countsBeforeStart() bool {
	hasLimit := j.policy.MaxAttempts >= 0 // a negative value means unlimited
	return j.policy.CountBeforeStart && hasLimit && j.isIdentified()
}

// findOriginal returns the processed or accepted message that has the ID or idempotency key of key, under the consumer's
// current or former name. A failed lookup finds nothing, because a duplicate is acked, and a wrong ack would lose the
// message.
func (j *job) findOriginal(ctx context.Context, key inbox.Key) (first delivery.First, found bool) {
	firsts := new(delivery.Firsts)
	if !j.isKnown(ctx, key, firsts) {
		return delivery.First{}, false
	}
	return firsts.Of(key), true
}

// isKnown makes the lookups of findOriginal, and adds their result to firsts.
func (j *job) isKnown(ctx context.Context, key inbox.Key, firsts *delivery.Firsts) bool {
	if j.isInJoinedTx(ctx, key, firsts) {
		return true
	}

	if found, err := j.protocol.Seen(ctx, key, firsts); err == nil && found {
		return true
	}

	if formerly := j.record.Delivery.SeenUnderFormerName; formerly != nil {
		found, err := formerly(ctx, key, firsts)
		return found && err == nil
	}

	return false
}

// isInJoinedTx reports whether the subscriber's transaction, which the handler has joined, contains the inbox row of
// key. That row is uncommitted, so a lookup on another connection cannot see it. A successful run does not prove that
// the row exists, because a middleware can roll back to its own savepoint. firsts, which may be nil, receives the
// original.
func (j *job) isInJoinedTx(ctx context.Context, key inbox.Key, firsts *delivery.Firsts) (found bool) {
	rejoin := j.record.Delivery.Rejoin.Load()
	if rejoin == nil {
		return false
	}

	// rejoin runs the function in a savepoint of the subscriber's transaction. TryBegin inserts the row if it is
	// missing, so the function returns errLookupOnly to roll that back. Any other failure leaves found false.
	_ = (*rejoin)(ctx, func(ctx context.Context) error {
		outcome, reported, err := inboxkey.TryBegin(ctx, j.store, &key)
		found = err == nil && outcome == inbox.Duplicate
		if found {
			firsts.Add(key, reported.Of(key))
		}
		return errLookupOnly
	})

	return found
}

// errLookupOnly rolls back the savepoint of [job.isInJoinedTx].
var errLookupOnly = errors.New("the savepoint only looks for an inbox row")

// isConfirmedKeyDuplicate asks the store whether the message is processed or accepted. It uses the confirmed key, which
// is the key that the message had after the application's middlewares.
func (j *job) isConfirmedKeyDuplicate() bool {
	key, _ := j.record.Delivery.ConfirmedKey() // the callers ask only after a run has succeeded
	ctx, cancel := j.storeContext()
	defer cancel()

	first, found := j.findOriginal(ctx, key)
	return found && !inboxkey.MustKeep(first, j.cfg.Logger)
}

// isDuplicateFailedInMiddleware reports whether a duplicate or a conflict has failed in the application's middlewares.
func (j *job) isDuplicateFailedInMiddleware() bool {
	if !j.isIdentified() {
		return false
	}

	_, duplicate := j.findDuplicate(j.record.ForFailure(j.ctx))
	return duplicate
}

// findDuplicate looks up the failed message r, because a duplicate can fail in a middleware, before or after the inbox
// stage. Storing it would retry a message that is already processed. The result can also be a conflict.
func (j *job) findDuplicate(r identity.Record) (first delivery.First, found bool) {
	if r.Delivery.Verdict().FailedInside { // the inbox stage has not skipped it as a duplicate
		return delivery.First{}, false
	}

	ctx, cancel := j.storeContext()
	defer cancel()

	if hasFinalKey := r.Details.KeyConfirmed || r.Key.Claim != nil; hasFinalKey {
		return j.findOriginal(ctx, r.MessageKey())
	}

	first, found = j.findOriginalByID(ctx, r)
	if first.Conflict && r.MayLackKey(j.ctx) { // a retry can still reach the inbox stage, which decides
		return delivery.First{}, false
	}
	return first, found
}

// awaitFinalState is like queryFinalState, but waits out an unavailable database. An invalid ID has no state.
func (j *job) awaitFinalState(key inbox.Key) (state inbox.State, _ error) {
	if !identity.ValidID(key.MessageID) {
		return "", nil
	}

	err := j.retryUntilAvailable(func() (err error) {
		state, err = j.queryFinalState(key)
		return err
	})
	return state, err
}

// queryFinalState returns StateHandled or StateCanceled if the ID of key has that state, and otherwise "". An
// erased message counts as canceled.
//
// The query runs outside any transaction, and continues after the delivery's context is canceled.
func (j *job) queryFinalState(key inbox.Key) (state inbox.State, _ error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(j.ctx)), failure.WriteTimeout)
	defer cancel()

	found, err := j.store.Find(ctx, inbox.Lookup{Consumer: key.Consumer, MessageID: key.MessageID})
	for _, f := range found {
		if f.MessageID != key.MessageID { // Find also returns the separate rows of other payloads with this ID
			continue
		}
		if f.State == inbox.StateCanceled || f.Erased {
			return inbox.StateCanceled, nil
		}
		if f.State == inbox.StateHandled {
			state = f.State
		}
	}

	return state, err
}

// retryUntilAvailable repeats call with backoff until it succeeds or the delivery ends. It logs each error as an
// unavailable database.
func (j *job) retryUntilAvailable(call func() error) error {
	return failure.RetryLookup(j.ctx, j.policy.Ending, j.logUnavailable, call)
}

func (j *job) logUnavailable(err error) {
	failure.LogDatabaseUnavailable.LogRepeating(j.cfg.Logger, err, inboxkey.LogFields(j.record.Key))
}

// logWriteFailure logs a failed write of a failure record. It does nothing if err is nil.
func (j *job) logWriteFailure(err error, operation string, key inbox.Key) {
	if err != nil {
		about := inboxkey.LogFields(key).Add(watermill.LogFields{"operation": operation})
		logFailureNotRecorded.LogRepeating(j.cfg.Logger, err, about)
	}
}
