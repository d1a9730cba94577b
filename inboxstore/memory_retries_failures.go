package inboxstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
)

// This file keeps a Memory's failure counts: for each message, the number of failed deliveries and the last error.
// The stages use the count to choose the backoff, and to decide when a message is dead. They can also count a
// delivery provisionally, before its handler runs (opts.CountsInAdvance), so that a crash counts as an attempt.

// Fail implements [storeapi.Failures].
func (m memoryProtocol) Fail(ctx context.Context, f delivery.Failure, details delivery.Details) (attempts int, err error) {
	if err := m.requireInit(); err != nil {
		// An invalid key is reported together with the missing initialization.
		return 0, errors.Join(inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID}.Validate(), err)
	}
	m.retries.countMu.Lock()
	defer m.retries.countMu.Unlock()

	opts := newCallOptions(ctx, details)
	if m.retries.isCountOfOtherMessage(ctx, f, opts) {
		return firstAttempt, nil
	}
	return m.retries.countFailure(ctx, f, opts)
}

// isCountOfOtherMessage reports whether a different message is in the retry queue under the ID of f.
func (rs *memoryRetries) isCountOfOtherMessage(ctx context.Context, f delivery.Failure, opts callOptions) bool {
	failed := opts.brokerFailure(ctx, f)
	if failed == nil {
		return false
	}

	rs.mu.Lock()
	defer rs.mu.Unlock()
	retry := rs.records.retrying[messageIdentityOf(failed.key)]
	return retry != nil && failed.requireOwnCount(&retry.record) != nil
}

// countFailure counts a failed delivery, stores its error, and returns the delivery's attempt number. If the message was
// stored by a pause, it also loses the generated ordering key of that backlog, so that its retries do not hold back
// the others. The caller holds rs.countMu.
func (rs *memoryRetries) countFailure(ctx context.Context, f delivery.Failure, opts callOptions) (attempts int, err error) {
	key := inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID}
	if err := key.Validate(); err != nil {
		return 0, err
	}

	if err := rs.refreshIfAlreadyStored(opts); err != nil {
		return 0, err
	}

	rs.mu.Lock()
	defer rs.mu.Unlock()

	id := messageIdentityOf(key)
	row := rs.dedup.rows[id]

	// If the message was erased while its handler ran, the error text may contain the erased data, so the failure is
	// rejected. needsErasureCheck exempts a provisional count, which has no error text, and an ID that other messages
	// may share.
	erased := row != nil && row.accepted != nil && row.accepted.erased
	if erased && needsErasureCheck(ctx, f.Consumer, f.MessageID, opts) {
		return 0, inbox.ErrInFlight // see sqlFailures.requireUnerased
	}

	known := rs.records.failures[id]
	if known == nil {
		known = &memoryFailure{Failing: Failing{Consumer: f.Consumer, MessageID: f.MessageID, FirstFailedAt: time.Now()}}
		rs.records.failures[id] = known
	}

	// f.Counted means that this delivery has a provisional count. It is counted again only if that count has since been
	// deleted.
	if !f.Counted || known.Attempts == 0 {
		known.Attempts++
	}

	attempts = opts.attemptNumber(known.Attempts)

	// The count is taken back within the message's grace period, or if the broker has redelivered the message before
	// its backoff has passed. Rapid redeliveries would otherwise use up the message's attempts.
	if period := opts.uncountedPeriod(attempts); period > 0 && time.Since(known.FirstFailedAt) < period {
		known.Attempts--
		attempts--
	}

	known.LastError = inbox.Clean(f.Error, MaxErrorLength)
	known.Topic = f.Topic
	known.LastFailedAt = time.Now()
	known.mustRun = known.mustRun || opts.FailedInHandler

	rs.noteFailure(ctx, f, opts)
	return attempts, nil
}

// noteFailure applies the effects that a failure has whether or not it is counted; see [sqlFailures.noteFailure]. The
// caller holds the lock.
func (rs *memoryRetries) noteFailure(ctx context.Context, f delivery.Failure, opts callOptions) {
	id := messageIdentity(f.Consumer, f.MessageID)

	if mayHaveBacklogKey(ctx, f, opts) {
		rs.records.clearBacklogKey(id)
	}

	claim := deliveryClaim(ctx, inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID})
	if !opts.FailedInHandler || claim == nil || !claim.belongsTo(rs.dedup.storeID()) {
		return
	}

	if retry := rs.records.retrying[id]; claim.inRetryQueue && retry != nil {
		retry.mustRun = true
	}
	if row := rs.dedup.rows[id]; !claim.inRetryQueue && row != nil && row.isAccepted() {
		row.accepted.mustRun = true
	}
}

// refreshIfAlreadyStored returns an error if a failure must not be counted, because the broker has redelivered a
// message that the inbox already stores unchanged. The stored message has its own schedule of retries, and counting the
// redeliveries too would use up its attempts early. opts.BrokerMessage is the delivered message, or nil if no check is
// needed.
//
// Before it returns [delivery.ErrAlreadyStored] for a delivery whose handler has failed, it passes that delivery to
// enqueue. The stored retry can then take the delivery's metadata and idempotency key, which the producer may have
// corrected. For a provisional count, it writes nothing.
func (rs *memoryRetries) refreshIfAlreadyStored(opts callOptions) error {
	if opts.BrokerMessage == nil {
		return nil
	}

	rs.mu.Lock()
	defer rs.mu.Unlock()

	r := newRecord(*opts.BrokerMessage, opts)
	id := messageIdentityOf(opts.BrokerMessage.Key)

	// The inbox stage will skip this delivery as a duplicate of the accepted message, so it needs no provisional
	// count.
	if row := rs.dedup.rows[id]; opts.CountsInAdvance && row != nil && row.isAccepted() {
		return delivery.ErrAlreadyStored
	}

	known := rs.records.retryingOrDead(id)
	err := r.requireCountable(known)
	if !opts.CountsInAdvance && errors.Is(err, delivery.ErrAlreadyStored) {
		r.inheritKey(known)
		rs.enqueue(r)
	}

	return err
}

// Uncount implements [storeapi.Failures].
func (m memoryProtocol) Uncount(ctx context.Context, consumer, messageID string, retainFirstCount bool) error {
	if err := m.requireInit(); err != nil {
		return err
	}
	m.retries.uncount(messageIdentity(consumer, messageID), retainFirstCount)
	return nil
}

// uncount takes back a count that was made before the handler ran, for a delivery that has not failed after all. It
// deletes the record at zero.
//
// retainFirstCount is set if the broker has redelivered a message that the inbox stores. The redelivery and the stored
// message share one record, so a count of 1 then stays for the stored message.
func (rs *memoryRetries) uncount(id identity, retainFirstCount bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()

	known := rs.records.failures[id]
	if known == nil {
		return
	}
	if retainFirstCount && known.Attempts <= 1 {
		return
	}

	known.Attempts--
	if known.Attempts == 0 {
		delete(rs.records.failures, id)
	}
}

// Forget implements [storeapi.Failures].
func (m memoryProtocol) Forget(_ context.Context, consumer, messageID string) error {
	if err := m.requireInit(); err != nil {
		return err
	}
	m.retries.deleteFailureCount(messageIdentity(consumer, messageID))
	return nil
}

// deleteFailureCount deletes a message's failure count and last error, so that its next failure counts as the first.
func (rs *memoryRetries) deleteFailureCount(id identity) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	delete(rs.records.failures, id)
}

// countPostponed counts the failure for Postpone, and returns the message's number of failed deliveries. With
// opts.Uncounted, the retry must not use up an attempt, so the number is only read. The check for a redelivery and
// the removal from a paused backlog then still apply, as in countFailure.
func (rs *memoryRetries) countPostponed(
	ctx context.Context,
	p delivery.Postponed,
	opts callOptions,
) (attempts int, err error) {
	if !opts.Uncounted {
		return rs.countFailure(ctx, failureOf(p), opts)
	}

	if err := p.Key.Validate(); err != nil {
		return 0, err
	}

	if err := rs.refreshIfAlreadyStored(opts); err != nil {
		return 0, err
	}

	rs.mu.Lock()
	rs.noteFailure(ctx, failureOf(p), opts)
	rs.mu.Unlock()

	return rs.failureCount(ctx, p.Key)
}

func (rs *memoryRetries) failureCount(_ context.Context, key inbox.Key) (int, error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if known := rs.records.failures[messageIdentityOf(key)]; known != nil {
		return known.Attempts, nil
	}
	return 0, nil
}

// extendGrace moves the first failure of the consumer's messages forward by the length of a pause that began at since,
// at most to now. The pause then does not use up their grace periods.
//
// A grace period is the time after the first failure in which further failures do not count as attempts.
func (rs *memoryRetries) extendGrace(consumer string, since time.Time) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for id, f := range rs.records.failures {
		if id.consumer == consumer {
			f.FirstFailedAt = f.FirstFailedAt.Add(min(time.Since(since), time.Since(f.FirstFailedAt)))
		}
	}
}

// Failing behaves like [Store.Failing].
func (m *Memory) Failing(_ context.Context, filter DeadFilter) (found []Failing, err error) {
	if err := errors.Join(filter.setDefaultsAndValidate(), filter.requireSupportByMemory(), m.requireInit()); err != nil {
		return nil, err
	}
	return m.retries.failing(filter), nil
}

// failing returns the matching failure counts of unprocessed messages, most recent failure first.
func (rs *memoryRetries) failing(filter DeadFilter) (found []Failing) {
	rs.mu.Lock()
	defer rs.mu.Unlock()

	for id, f := range rs.records.failures {
		row := rs.dedup.rows[id]
		processed := row != nil && row.isProcessed()
		if retry := rs.records.retrying[id]; processed && retry != nil { // the count may be a different message's
			processed = retry.duplicatesInboxRow(row.key)
		}
		if processed || !filter.matches(f.Consumer, f.Topic, f.LastError, f.LastFailedAt) {
			continue
		}

		shown := f.Failing

		// extendGrace can move the first failure past the last one, which would look wrong in a list.
		if f.FirstFailedAt.After(f.LastFailedAt) {
			shown.FirstFailedAt = f.LastFailedAt
		}

		found = append(found, shown)
	}

	slices.SortFunc(found, func(x, y Failing) int { return y.LastFailedAt.Compare(x.LastFailedAt) })
	return found[:min(len(found), filter.Limit)]
}

// FailureGroups is like [Store.FailureGroups], but groups at most [MaxPage] dead messages and
// [MaxPage] retrying messages.
func (m *Memory) FailureGroups(ctx context.Context, filter DeadFilter) (inbox.Failures, error) {
	// The groups cover the first MaxPage matches, whichever page the filter asks for.
	filter.After = 0
	filter.Limit = MaxPage

	dead, err := m.ListDead(ctx, filter)
	if err != nil {
		return inbox.Failures{}, err
	}

	failing, err := m.Failing(ctx, filter) // after an error, the groups of the dead messages are still returned

	var groups fingerprint.Groups
	for _, d := range dead {
		groups.Add(fingerprint.Failure{
			Consumer:  d.Consumer,
			Topic:     d.Envelope.Topic,
			MessageID: d.Envelope.Message.UUID,
			Error:     d.LastError,
			Seq:       d.Seq,
			Dead:      true,
			First:     d.DiedAt,
			Last:      d.DiedAt,
		})
	}

	for _, f := range failing {
		groups.Add(fingerprint.Failure{
			Consumer:  f.Consumer,
			Topic:     f.Topic,
			MessageID: f.MessageID,
			Error:     f.LastError,
			First:     f.FirstFailedAt,
			Last:      f.LastFailedAt,
		})
	}

	return inbox.Failures{Groups: groups.All(), MoreDead: len(dead) == MaxPage, MoreFailing: len(failing) == MaxPage}, err
}
