package rewriting

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/pipeline"
	"github.com/watermill-inbox/watermill-inbox/middleware/internal/bounded"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A part is one of several messages that a middleware passes on for a single delivery. A consumer is marked once a
// part has had the ID of its whole message; see marks.go. Its processed IDs then no longer prove that a message is a
// duplicate.

// storeTimeout limits a lookup, or a probe of the middlewares, that continues after the delivery's context is canceled.
const storeTimeout = 30 * time.Second

// Consumers is the state that the deliveries of one middleware.Attempts share.
type Consumers struct {
	identity.KeyFunctions
	// Parts and ReadCopy are nil for a custom store.
	Parts    identity.PartStore
	ReadCopy identity.CopyReader

	// markedSplitting has the consumers that give a message's own ID to a part; see marks.go.
	markedSplitting       sync.Map
	markReads, markWrites consumerRateLimiter // limit how often the store's marks are read and written
	// mayHaveMoreParts has the processed messages that Config.Strict retries instead of acking, because they may have
	// further parts.
	mayHaveMoreParts bounded.Map[inbox.Key, bool]
}

// Host is the middleware.Attempts of a delivery.
type Host interface {
	// State returns StateHandled or StateCanceled if the ID of key has that state, and otherwise "".
	State(key inbox.Key) (inbox.State, error)
	// IsKnownDuplicate reports whether key is known to be processed or accepted.
	IsKnownDuplicate(key inbox.Key) bool
	// RetryUntilAvailable repeats call until it succeeds or the delivery ends.
	RetryUntilAvailable(call func() error) error
	// LogUnrecorded logs err, unless it is nil.
	LogUnrecorded(err error, operation string)

	// CountBeforeStart counts the delivery in advance if the policy requires that, and returns the count or 0.
	CountBeforeStart() int
	// Uncount reverts CountBeforeStart.
	Uncount()
	// Fail counts a failure of r, and stores r as retrying or dead. It returns nil if the delivery can be acked.
	Fail(r identity.Record, cause error) error
	// Requeue stores r in the retry queue without counting a failure, and reports whether it did.
	Requeue(r identity.Record, cause error) (bool, error)
	// Retire deletes a row of the retry queue.
	Retire(key inbox.Key)
}

// Watcher looks for changed IDs and parts in one delivery. It never runs the application's middlewares itself.
type Watcher struct {
	Consumers *Consumers
	Host      Host
	// Entered and Context describe the delivery before the application's middlewares.
	Entered *identity.Record
	Context context.Context

	assumesSplitting bool        // the message is treated as if its consumer were marked
	hasRemainder     atomic.Bool // storeRemainder has stored the row that protects the later parts from a crash
}

// RowRecordsRewrite reports whether the row of a stored message records a changed ID or parts, which only [Strategy] handles.
func RowRecordsRewrite(s *delivery.Stored) bool { return s.InnerID != "" || s.Parts != "" }

// NeedsStrategy reports whether the delivery needs [Strategy] instead of [identity.Plain], because the middlewares are
// known to change IDs or split messages, or have done so with this message.
func (w *Watcher) NeedsStrategy() bool {
	stored := w.Entered.Delivery.Stored
	rowIsRewritten := stored != nil && RowRecordsRewrite(stored)
	return w.Entered.Changes.IDChanged.Load() || rowIsRewritten || w.treatsAsSplit() || w.isRewritten()
}

// treatsAsSplit reports whether the message must be treated as if one of its parts had its own ID.
func (w *Watcher) treatsAsSplit() bool { return w.assumesSplitting || w.isMarkedSplitting() }

// isRewritten reports whether the message has reached the inbox stage in parts, or under an ID that is not its own.
func (w *Watcher) isRewritten() bool {
	r := w.Entered
	d := w.Entered.Delivery
	key, confirmed := d.ConfirmedKey()
	id := key.MessageID

	// A stored message can have a row with a generated ID. Its own ID is then the ID with which it was delivered.
	isDeliveredID := r.Details.DeliveredID != "" && id == r.Details.DeliveredID
	isOwnID := id == r.Key.MessageID || id == d.Entry().Key.MessageID || isDeliveredID

	return confirmed && (!isOwnID || d.PartIDs() != nil)
}

// Run calls next, which runs the application's middlewares and the handler. It then records whether those middlewares
// have changed the ID or split the message. For a stored message, it can also write and delete a row that protects the
// later parts from a crash; see withRemainderWrites.
func (w *Watcher) Run(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error) {
	d := w.Entered.Delivery
	if d.Stored != nil {
		next = w.withRemainderWrites(next)
	}

	produced, err := next(msg)
	w.recordChanges(d)
	return produced, err
}

// recordChanges records what the middlewares have done to the identity of d, which later deliveries of the consumer
// consult. If a part has had the message's own ID, it marks the consumer, also in the store. It warns once per consumer
// if the middlewares change IDs.
func (w *Watcher) recordChanges(d *delivery.Delivery) {
	w.markIfSplit(d)
	if w.Entered.Changes.Observe(d) {
		key, _ := d.ConfirmedKey()
		identity.LogIDChanged.Log(w.Consumers.Logger, keyFields(key))
	}
}

// ExamineFailure runs after a delivery has failed with cause, and before the strategy decides whether the message is a
// duplicate. It updates what that decision depends on: the consumer's mark, and whether this message counts as split.
// It returns an error if the store could not be read.
func (w *Watcher) ExamineFailure(cause error) error {
	d := w.Entered.Delivery

	// Only an accepted message has a Claim. If its run has passed the inbox stage (SucceededInside), that run has
	// finished its row, so a nack would not repeat the delivery. The examination is therefore retried until the store
	// is available.
	rowIsFinished := w.Entered.Key.Claim != nil && d.Result().SucceededInside
	if rowIsFinished {
		return w.Host.RetryUntilAvailable(w.examineMiddlewareFailure)
	}

	// A transient failure normally stores nothing and causes a redelivery, so there is nothing to decide. ErrNacked,
	// which means that the application has nacked the message, is the exception: that message can be stored.
	if inbox.Transient(cause) && !errors.Is(cause, pipeline.ErrNacked) {
		return nil
	}
	if d.Result().FailedInside { // no middleware has failed, so only the mark needs an update
		w.RefreshMark()
		return nil
	}

	err := w.examineMiddlewareFailure()
	w.Host.LogUnrecorded(err, "count") // "count" names the operation that the error prevents: counting the failure
	return err
}

// examineMiddlewareFailure runs after a failure in the application's middlewares. If the message's ID is processed, the
// middleware may have failed between two parts. That is logged, and under Config.Strict the message then counts as
// split, so that it is retried instead of being acked as a duplicate.
func (w *Watcher) examineMiddlewareFailure() error {
	c := w.Consumers
	key := idOnlyKey(w.Entered.Key)

	if err := w.LoadMark(storeTimeout); err != nil {
		return err
	}
	if w.isMarkedSplitting() {
		return nil
	}

	committed, err := w.failedAfterCommit()
	if committed {
		identity.LogFailedAfterCommit.Log(c.Logger, keyFields(key))
		if c.retriesFailureAfterCommit() {
			c.mayHaveMoreParts.Set(key, true) // a redelivery can fail earlier, and failedAfterCommit then reports false
		}
	}

	if _, found := c.mayHaveMoreParts.Get(key); found {
		w.assumesSplitting = true
	}

	return err
}

// retriesFailureAfterCommit reports whether Config.Strict retries a message whose middleware fails after the commit.
// That requires two settings, which Rejected reads from the logger's policy. Strict must reject the risk of such a
// failure. The application must also accept changed IDs, because it could not split messages under Strict otherwise.
func (c *Consumers) retriesFailureAfterCommit() bool {
	return identity.LogFailedAfterCommit.Rejected(c.Logger) && !identity.LogIDChanged.Rejected(c.Logger)
}

// MayHaveParts reports whether a message that has passed the inbox stage may have further parts.
//
// It can read the consumer's mark from the store.
func (w *Watcher) MayHaveParts() bool {
	if w.isRewritten() || w.Consumers.retriesFailureAfterCommit() {
		return true
	}
	if err := w.LoadMark(storeTimeout); err != nil {
		return true // the consumer may be marked
	}
	return w.isMarkedSplitting()
}

// failedAfterCommit reports whether a middleware has failed after the message was processed or skipped under its own ID.
func (w *Watcher) failedAfterCommit() (bool, error) {
	d := w.Entered.Delivery
	key, _ := d.ConfirmedKey()
	if !d.Result().SucceededInside || key.MessageID != w.Entered.Key.MessageID {
		return false, nil
	}

	state, err := w.Host.State(w.Entered.Key)
	handled := state == inbox.StateHandled
	if err != nil {
		return handled, err
	}
	isFinal := state != "" // handled or canceled
	if isFinal {
		return handled, nil
	}

	// A joined transaction has not committed yet, so only IsKnownDuplicate can see its inbox row.
	return w.Host.IsKnownDuplicate(key), nil
}

// IsStored reports whether msg repeats a Kafka record that is already retrying or dead under an ID from the
// application's middlewares, and returns that key. It runs after those middlewares have changed msg, and before the
// handler.
//
// It looks only at a message whose subscriber orders by key (AckIfStoredUnchanged), and which may have been acked
// before (MayHaveBeenAcked). Later messages with its ordering key may have run since, so the handler must not run now.
func (c *Consumers) IsStored(msg *message.Message) (key inbox.Key, stored bool, err error) {
	ctx := msg.Context()
	d := delivery.FromContext(ctx)
	if d == nil || !d.AckIfStoredUnchanged {
		return key, false, nil
	}

	idIsUnchanged := c.OnlyUUID && msg.UUID == d.Entry().UUID
	if idIsUnchanged || c.ReadCopy == nil || !delivery.BrokerInfoIn(ctx).MayHaveBeenAcked {
		return key, false, nil
	}

	// The lookup for the ordering key has already checked the delivered ID, before the middlewares. An invalid key
	// cannot have a row.
	key = c.Key(msg)
	if key.MessageID == d.Entry().Key.MessageID || key.Validate() != nil {
		return key, false, nil
	}

	// ReadCopy reads the stored message with that key, outside any transaction that ctx carries. IsSavedRecord then
	// checks that the row was made from this Kafka record, and not from another with the same key.
	row, err := c.ReadCopy(uow.Detach(ctx), key)
	if err != nil {
		return key, false, fmt.Errorf("%w: %w", inbox.ErrStore, err)
	}

	stored = row.Message != nil && introspect.IsSavedRecord(ctx, row.KafkaValues)
	return key, stored, nil
}

func keyFields(key inbox.Key) watermill.LogFields {
	return watermill.LogFields{"message_uuid": key.MessageID, "consumer": key.Consumer}
}

// idOnlyKey reduces a key to the consumer and message ID, which are the same in every delivery.
func idOnlyKey(key inbox.Key) inbox.Key {
	return inbox.Key{Consumer: key.Consumer, MessageID: key.MessageID}
}
