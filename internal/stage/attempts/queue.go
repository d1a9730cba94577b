package attempts

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// This file stores messages that have not failed in this delivery. Its terms:
//
//   - A message is blocked if the inbox holds an earlier, unprocessed message with its ordering key. Those earlier
//     messages are its lane.
//   - The backlog consists of the messages without an ordering key that a pause has moved from one subscription to
//     the inbox. They share a generated key, so that later messages do not overtake them.
//   - A stored copy is a row in the retry queue for a message that the broker has now delivered again.

// queuer stores a message in the retry queue before its handler runs: because it is blocked or paused, or
// because its broker could discard it.
type queuer struct {
	*job
	writer storeWriter
	holder *holder

	storedCopyID string // the ID of a stored copy that blocks its ordering key until this delivery succeeds

	// ackDelayKey is set if the ack of a stored message waits for the messages with this ordering key; see delayAck.
	ackDelayKey   string
	ackDelayStart time.Time // when the lookup began; the subscription's AckDelay counts from then
}

// storeIfBlocked stores the message for later delivery if the inbox holds an earlier, unprocessed message
// with the same ordering key. If stored is true, the delivery can be acked.
//
// It also sets the fields for delayAck, and can wait in delayAck before it returns.
func (q *queuer) storeIfBlocked() (stored bool, err error) {
	d := q.record.Delivery

	// A message without an ordering key can still be blocked by the messages that a pause has stored.
	key := q.policy.OrderingKey
	behindBacklog := false
	mayWaitForBacklog := key == "" && d.Ordering.Backlog.Pending() && d.Stored == nil
	if mayWaitForBacklog && q.isIdentified() {
		key, behindBacklog = q.refreshBacklog()
	}

	// The lookup is the call of Behind. With AckIfStoredUnchanged, it must also find out whether the inbox
	// already stores this message, so it is needed even without an ordering key.
	needsLookup := key != "" || d.AckIfStoredUnchanged
	if !needsLookup || !q.isIdentified() || q.summaryRulesOut(key) {
		return false, nil
	}
	if key != "" {
		q.ackDelayStart = time.Now()
	}

	// An ordered subscription gives its DefaultKey to the messages for which the application has set no ordering key.
	usesSubscriptionKey := q.policy.keepsOrderInRetryQueue && key == d.Ordering.DefaultKey

	// A log line about ordering keys would confuse an application that has set none.
	outageLine := logOrderingLookupFailed
	if usesSubscriptionKey || q.policy.OrderingKey == "" {
		outageLine = failure.LogDatabaseUnavailable
	}

	// If no earlier message precedes the stored copy, nothing blocks the redelivery. AckIfStoredFirst acks the
	// redelivery nevertheless, so that the copy waits out its full backoff.
	//
	// FailIfBlocked makes a blocked message wait unacked instead of being stored. The subscription asks for that with
	// LeavesUnacked, which applies only to the keys that the subscription provides: DefaultKey, or a Kafka record's key.
	// KeepsContext applies to every key.
	hasRecordKey := q.record.Details.RecordKeys.Record != ""
	waitsUnacked := (usesSubscriptionKey || hasRecordKey) && d.Ordering.LeavesUnacked
	opts := delivery.BehindOptions{
		AckIfStoredFirst: q.policy.keepsOrderInRetryQueue || behindBacklog || d.AckIfStoredFirst,
		FailIfBlocked:    waitsUnacked || d.Ordering.KeepsContext,
	}

	stored, err = q.storeOrWait(key, opts, outageLine)

	if stored {
		q.warnIfKeyProvisional()

		// If a whole topic or partition waits in the inbox, every later message is stored too. Delaying the ack keeps
		// the broker's remaining messages from moving into the database.
		if usesSubscriptionKey || behindBacklog || q.waitsForWholeTopic() {
			q.ackDelayKey = key
		}
		q.delayAck()
	} else if q.policy.keepsOrderInRetryQueue {
		q.ackDelayKey = key // delays the ack if the handler fails and the message is stored
	}

	return stored, err
}

// storeOrWait looks for earlier messages with the ordering key, until the message is either stored or free to run.
// The delivery waits unacked while the database is unavailable, which is logged as line. It also waits while the
// message's row is leased, or while the message is blocked and opts.FailIfBlocked forbids storing it.
func (q *queuer) storeOrWait(key string, opts delivery.BehindOptions, line logline.Error) (stored bool, _ error) {
	tryStore := func() (err error) {
		stored, err = q.storeBehind(q.ctx, q.record, key, opts)
		return err
	}

	mustWait := false
	lookUp := func() error {
		err := q.holder.retryWhileRowLeased(tryStore)
		mustWait = errors.Is(err, delivery.ErrBlocked) || errors.Is(err, delivery.ErrRowLeased)
		if mustWait {
			return nil // the database has answered
		}
		return err
	}
	logError := func(err error) {
		line.LogRepeating(q.cfg.Logger, err, inboxkey.LogFields(q.record.Key))
	}

	for {
		if err := failure.RetryLookup(q.ctx, q.policy.Ending, logError, lookUp); err != nil {
			return stored, err
		}
		if !mustWait {
			return stored, nil
		}

		switch q.holder.wait(blockedPollInterval) {
		case holdInterrupted:
			return stored, errBlocked
		case holdDelaysOthers:
			// Without FailIfBlocked, the cause of the wait is the lease on the message's stored copy. Storing the
			// message cannot end that wait, so the delivery is nacked.
			if !opts.FailIfBlocked {
				return stored, errBlocked
			}
			opts.FailIfBlocked = false // the wait delays other messages, so the next call stores the message
		case holdElapsed:
		}
	}
}

// blockedPollInterval is how often a delivery that waits unacked checks whether the earlier messages with
// its ordering key have been processed.
const blockedPollInterval = 250 * time.Millisecond

// errBlocked causes the nack of a message that can wait unacked no longer. The message has waited either for an earlier
// message with its ordering key, or for the end of the lease on its stored copy.
var errBlocked = fmt.Errorf("%w: %w", inbox.ErrInterrupted, delivery.ErrBlocked)

// storeBehind calls [storeapi.Failures.Behind] for r with the ordering key key, and reports whether the delivery can be acked.
// If the message must run although the retry queue has a copy of it, storeBehind sets q.storedCopyID for
// deleteStoredCopy. If the message was processed under the consumer's former name, storeBehind reports a duplicate
// and deletes the stored row again.
func (q *queuer) storeBehind(
	ctx context.Context,
	r identity.Record,
	key string,
	opts delivery.BehindOptions,
) (stored bool, err error) {
	r, stored, hasCopy, err := q.writer.writeBehind(ctx, r, key, opts)
	if hasCopy {
		q.storedCopyID = r.Key.MessageID
	}

	// Behind looks for duplicates only under the consumer's current name, so the former name is checked here.
	// A conflict stays in its row, and becomes dead when its turn comes.
	if stored && r.Delivery.SeenUnderFormerName != nil {
		first, found := q.findOriginalByID(ctx, r)
		if found && !first.Conflict {
			inboxkey.ReportSkipped(q.msg, q.metrics, r.Key, first, q.cfg.Logger)
			q.writer.deleteRetryRow(r.Key)
		}
	}

	return stored, err
}

// deleteStoredCopy deletes the message's copy from the retry queue, if the lookup has found one. It is called after the
// broker's delivery has finished the message. The copy would otherwise keep blocking its ordering key.
func (q *queuer) deleteStoredCopy() {
	if q.storedCopyID != "" {
		key := q.record.Key
		key.MessageID = q.storedCopyID
		q.writer.deleteRetryRow(key)
	}
}

// summaryRulesOut reports whether a summary of the consumer's stored messages shows that nothing blocks this message,
// so that its lookup is unnecessary. A summary lists the stored IDs and ordering keys. It is valid for the messages
// that arrived before it was read, so one query serves a subscriber's whole buffer.
//
// If a new summary is due, summaryRulesOut reads it from the store, and caches it for the other deliveries.
func (q *queuer) summaryRulesOut(key string) bool {
	d := q.record.Delivery

	// A summary applies only if the subscriber has reported when the message arrived. An ordered subscription always
	// makes the lookup.
	if d.Ordering.ArrivedAt.IsZero() || q.policy.keepsOrderInRetryQueue {
		return false
	}

	now := time.Now()
	id := ""
	partition := q.record.Details.RecordKeys.Partition

	// With AckIfStoredUnchanged, a stored message with the same ID also requires the lookup.
	if d.AckIfStoredUnchanged {
		id = q.record.Key.MessageID
	}

	// shareSummary is set if this delivery must read a new summary, which later deliveries then share.
	if shareSummary := q.summaries.BeginReadIfDue(d.Ordering.ArrivedAt, now); shareSummary != nil {
		summary := q.protocol.Summarize(q.ctx, q.record.Key.Consumer)
		shareSummary(summary)
		return summary.RulesOut(id, key, partition)
	}

	return q.summaries.RulesOut(d.Ordering.ArrivedAt, now, id, key, partition)
}

// queryLane describes the messages that the inbox stores under an ordering key. ok is false if the query fails.
func (q *queuer) queryLane(ctx context.Context, key string, details delivery.Details) (lane delivery.Lane, ok bool) {
	p := delivery.Postponed{Key: q.record.Key, Topic: q.record.Topic, OrderingKey: key}
	lane, err := q.protocol.Lane(ctx, p, details)
	return lane, err == nil
}

// waitsForWholeTopic queries whether the message waits for its whole topic or partition, instead of its ordering key.
// That is the case if the inbox still has messages that were stored with other ordering settings; see
// [delivery.Details.TopicKey]. Only delayAck needs the answer, so waitsForWholeTopic returns false if the subscription
// has no AckDelay.
func (q *queuer) waitsForWholeTopic() bool {
	details := &q.record.Details
	mayUseSharedKey := details.TopicKey != "" || details.RecordKeys.Record != ""
	if q.record.Delivery.Ordering.AckDelay <= 0 || !mayUseSharedKey {
		return false
	}

	lane, ok := q.queryLane(q.ctx, q.policy.OrderingKey, q.record.Details)
	return ok && lane.UsesSharedKey
}

// refreshBacklog queries whether the backlog still has messages, and if so returns their ordering key. Otherwise it
// clears the backlog's pending flag, so that later deliveries skip this query.
//
// If the query fails, the backlog counts as pending, so that the message cannot overtake it.
func (q *queuer) refreshBacklog() (key string, pending bool) {
	key = rowformat.BacklogKey(q.record.Topic)

	lane, ok := q.queryLane(q.ctx, key, delivery.Details{})
	if drained := ok && lane.FirstMessageID == ""; drained {
		q.record.Delivery.Ordering.Backlog.SetPending(false)
		return "", false
	}
	return key, true
}

// joinBacklog returns the ordering key of a message that is stored during a pause or near its delivery limit. A message
// without a key joins its subscription's paused backlog, if the subscription has an order.
//
// In that case, joinBacklog marks the backlog as pending, so that later deliveries queue behind it.
func (q *queuer) joinBacklog() (key string) {
	d := q.record.Delivery
	if q.policy.OrderingKey != "" || !d.Ordering.Backlog.Ordered() || d.Stored != nil {
		return q.policy.OrderingKey
	}
	d.Ordering.Backlog.SetPending(true)
	return rowformat.BacklogKey(q.record.Topic)
}

// storePaused stores the message of a paused consumer, and reports whether the delivery can be acked. A duplicate is
// acked without being stored, and a conflict becomes dead. After false, the message must stay in its broker.
func (q *queuer) storePaused() bool {
	key := q.joinBacklog()
	if !q.isIdentified() {
		return false
	}
	if q.storeIfNearDeliveryLimit() {
		return true
	}

	r := q.record

	var first delivery.First
	var found bool
	q.withForcedStoreSlot(q.ctx, func() { first, found = q.findOriginalByID(q.ctx, r) })

	// If the key is still missing, only the inbox stage can tell a conflict from a duplicate, after the pause.
	isUndecided := first.Conflict && r.MayLackKey(q.ctx)
	if found && !isUndecided {
		var acked bool
		q.withForcedStoreSlot(q.ctx, func() { acked = q.writer.skip(r.KeyToCompare(), first) == nil })
		return acked
	}

	q.warnIfKeyProvisional()

	// Unlike storeBehind, writeBehind does not check the consumer's former name. The lookup above covers that name.
	var stored bool
	err := q.holder.retryWhileRowLeased(func() (err error) {
		q.withForcedStoreSlot(q.ctx, func() {
			_, stored, _, err = q.writer.writeBehind(q.ctx, r, key, delivery.BehindOptions{AlwaysStore: true})
		})
		return err
	})
	if err != nil {
		q.writer.logNotStored(err, q.record)
	}

	return stored
}

// storeIfNearDeliveryLimit stores a message that is close to the broker's delivery limit, and reports whether the
// delivery can be acked. If the message cannot be stored, it is handled as usual. The application's middlewares do not
// run first, because they may be crashing the process.
func (q *queuer) storeIfNearDeliveryLimit() bool {
	if !q.record.Delivery.NearDeliveryLimit {
		return false
	}
	key := q.joinBacklog()
	return q.isIdentified() && q.forceStore(q.ctx, q.record, key)
}

// forceStore stores the message even if it is not blocked, and reports whether it did. It logs a failed write.
func (q *queuer) forceStore(ctx context.Context, r identity.Record, key string) (stored bool) {
	q.withForcedStoreSlot(ctx, func() {
		var err error
		stored, err = q.storeBehind(ctx, r, key, delivery.BehindOptions{AlwaysStore: true})
		if err != nil {
			q.writer.logNotStored(err, q.record)
		}
	})
	return stored
}

const maxForcedStores = 4

// withForcedStoreSlot waits for one of maxForcedStores slots and calls query, unless ctx is canceled first. All
// prefetched messages can get here at the same time, and would exhaust the database's connections.
func (q *queuer) withForcedStoreSlot(ctx context.Context, query func()) {
	select {
	case q.forcedStoreSlots <- struct{}{}:
		defer func() { <-q.forcedStoreSlots }()
		query()
	case <-ctx.Done():
	}
}

// delayAck delays the ack of a message that was just stored in the retry queue. It waits until the
// inbox has processed all messages with the same ordering key, for at most the subscription's
// AckDelay. This keeps the broker's remaining messages from moving into the database. Ending the wait
// early is safe, because the message is already stored.
func (q *queuer) delayAck() {
	const (
		minPoll = 5 * time.Millisecond
		maxPoll = 250 * time.Millisecond
	)

	if q.ackDelayKey == "" {
		return
	}

	// The wait normally ends early if it delays other messages, which the channel delaysOthers signals. If the
	// subscriber can stop just the message's partition, the wait delays no other partition, so that signal is ignored.
	delaysOthers := q.holder.delaysOthers
	if slot := q.inFlightSlot(); slot != nil {
		if !slot.Stall() {
			return // another waiting message has already stopped the partition
		}
		delaysOthers = nil
	}

	end := q.ackDelayStart.Add(q.record.Delivery.Ordering.AckDelay)
	ctx, cancel := context.WithDeadline(q.ctx, end)
	defer cancel()

	key := q.ackDelayKey
	details := q.record.Details
	polls := timeutil.Backoff(minPoll, maxPoll)
	for {
		if !timeutil.Sleep(ctx, polls.NextBackOff(), q.policy.Ending, delaysOthers) {
			return
		}

		lane, _ := q.queryLane(ctx, key, details)
		if lane.FirstMessageID == "" { // no message is left, or the lookup has failed
			return
		}

		// The first poll has chosen among the ordering keys in details, and lane.Key is the result. Later polls need
		// only that key.
		key = lane.Key
		details = delivery.Details{}
	}
}
