package outboxstore

import (
	"cmp"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/outage"
)

// This file reports publish results to the policy in package outage, and applies its decisions to the leased rows. The
// aim is that an outage neither makes healthy messages dead nor delays the topics that still work. Three parts decide:
//
//   - s.outageDetector stops all publishing while the broker is unavailable. It trips each time that it begins
//     such a stop.
//   - s.f.breakers delay a topic whose destination is busy. An open breaker lets no row through.
//   - s.failureThrottle delays rows that are likely to fail again while other rows succeed.
//
// A lane is a list of rows that must be published in order, so a failure or delay of its first row also releases the
// others. A release or rejection is only buffered here; [forwarderSession.flush] writes it.

// outageConfig returns the settings that package outage needs. They are copied, because that package cannot import this
// one.
func (c ForwarderConfig) outageConfig() outage.Config {
	return outage.Config{
		MinRetry:       c.MinRetry,
		MaxRetry:       c.MaxRetry,
		MaxBackoff:     c.MaxPause,
		Poll:           c.Poll,
		WriteAllowance: writeAllowance,
	}
}

// outageRow returns the facts about the row on which package outage bases its decisions.
func (row *leasedRow) outageRow() outage.Row {
	c := &row.claimed
	return outage.Row{Seq: c.Lease.Seq, Topic: c.Envelope.Topic, Attempt: c.Attempt, Rejections: c.Rejections}
}

// releaseIfDeferred releases a lane without publishing it, if the breaker of its first row's topic is open or the
// throttle delays that row. The breaker or the throttle chooses the row's delay. It reports whether it released the
// lane.
func (s *forwarderSession) releaseIfDeferred(lane []*leasedRow) bool {
	topic := lane[0].claimed.Envelope.Topic
	breakerMayDefer := s.f.breakers.MayDefer(topic) // the breakers are shared between sessions, and do not need s.mu

	s.mu.Lock()
	defer s.mu.Unlock()

	// MayDefer and MayDelay are quick checks that rule out a healthy topic, and save reading the clock for each
	// message. A row that is no longer queued already has an outcome, and must not be released again.
	healthy := !breakerMayDefer && !s.failureThrottle.MayDelay(topic)
	if healthy || !lane[0].isQueued() {
		return false
	}

	first := lane[0].outageRow()
	now := time.Now()
	deferred := s.f.breakers.IsOpen(first.Topic, now)
	var delay time.Duration
	if deferred {
		const failed = false // the row was not tried
		delay = s.f.breakers.Defer(first, failed, now)
	} else {
		delay, deferred = s.failureThrottle.ScheduleIfThrottled(first, s.workerLimit(), now)
	}

	if deferred {
		s.bufferRelease(lane, delay)
		s.outcomesAdded.signal()
	}

	return deferred
}

// handleBusy handles an [ErrBusy] failure of the first of the given rows. It opens the breaker of that
// row's topic and releases all the rows. Only the first row gets a retry delay.
//
// The caller must hold s.mu, as for every method below that does not lock s.mu itself.
func (s *forwarderSession) handleBusy(lane []*leasedRow, err error, now time.Time) {
	c := lane[0].claimed
	s.f.increment(s.f.metrics.Unavailable, c)

	s.f.breakers.Open(c.Envelope.Topic, now)
	s.f.logRepeating(logTopicBusy, truncateError(err), s.f.logFields(c))

	const failed = true
	delay := s.f.breakers.Defer(lane[0].outageRow(), failed, now)
	s.bufferOutageRelease(lane, err, delay)
}

// handlePartitionBusy handles a failure of the first of the given rows that affects only one partition of its topic.
// Like [forwarderSession.handleBusy], it releases the rows without counting a rejection. It leaves the topic's breaker
// closed, so that the other partitions continue.
//
// Without a breaker, the throttle limits the calls for the rows that keep failing. started is when the publish call
// began.
func (s *forwarderSession) handlePartitionBusy(lane []*leasedRow, err error, started, now time.Time) {
	c := lane[0].claimed
	failed := lane[0].outageRow()
	s.f.increment(s.f.metrics.Unavailable, c)
	s.f.logRepeating(logTopicBusy, truncateError(err), s.f.logFields(c))

	s.failureThrottle.RecordFailure(failed, started, now)
	s.bufferOutageRelease(lane, err, s.f.cfg.outageConfig().RetryDelay(failed))
}

// handleUnavailable handles an [ErrUnavailable] failure of the first of the given rows.
//
// It releases all the rows without counting a rejection, stops publishing, and makes the health check report the
// outage.
func (s *forwarderSession) handleUnavailable(lane []*leasedRow, err error, now time.Time) {
	c := lane[0].claimed
	s.f.increment(s.f.metrics.Unavailable, c)

	s.bufferOutageRelease(lane, err, noDelay) // keep the due time, so that the row's age reflects the outage

	// The health check finds the outage through failingSession; see [Forwarder.outageError].
	s.f.failingSession.Store(s)
	tripped := s.outageDetector.RecordUnavailable(c.Lease.Seq, err, now)
	s.handleOutage(err, tripped)
}

// bufferOutageRelease is like [forwarderSession.bufferRelease], after the first row has failed with an error that does
// not count as a rejection. The release stores err in that row, so that [Store.FailureGroups] can report it.
func (s *forwarderSession) bufferOutageRelease(lane []*leasedRow, err error, delay time.Duration) {
	failed := lane[0]
	if s.f.servesInbox() || failed.releasedForPause {
		s.bufferRelease(lane, delay)
		return
	}

	failed.doNotPublish = true
	s.unwritten.releases = append(s.unwritten.releases, Release{
		Lease:       failed.claimed.Lease,
		Delay:       delay,
		outageError: cmp.Or(inbox.Clean(err.Error(), MaxErrorLength), "the publisher returned an empty error"),
	})

	s.bufferRelease(lane[1:], noDelay)
}

// undecidedFailure is an unclassified publisher error, which is one not marked as [ErrRejected], [ErrBusy]
// or [ErrUnavailable]. The failed row stays leased and blocks its ordering key
// until the error is attributed to the message or the broker:
//
//   - If the forwarder has published another row since it claimed the failed one, the broker is
//     available, and the failure counts as a rejection.
//   - If [outage.Detector] detects an outage, no rejection is counted.
//   - If no other row is left to try, or the decision takes longer than PublishTimeout, the row is retried later, and
//     no rejection is counted.
type undecidedFailure struct {
	lane     []*leasedRow
	err      error
	failedAt time.Time
}

// handleUnclassified handles an unclassified failure of the first of the given rows; see [undecidedFailure].
func (s *forwarderSession) handleUnclassified(lane []*leasedRow, err error, started, now time.Time) {
	s.f.increment(s.f.metrics.Unclassified, lane[0].claimed)

	// The rows stay leased, but no worker may publish them.
	for _, row := range lane {
		row.doNotPublish = true
	}
	s.undecided = append(s.undecided, undecidedFailure{lane: lane, err: err, failedAt: now})

	failed := lane[0].outageRow()

	// The throttle records the failure, and says whether it was expected from earlier failures. The detector does not
	// count an expected failure toward an outage.
	failure := s.failureThrottle.RecordFailure(failed, started, now)

	// If this failure starts an outage, or an outage began during the call, the broker explains it. The rows with
	// undecided failures are then released without a rejection.
	tripped := s.outageDetector.RecordUnclassified(failed.Seq, err, failure, now)
	if tripped {
		s.handleOutage(err, tripped)
	} else if s.outageDetector.IsDown() {
		s.releaseUndecided()
	}

	// Readiness returns an error while the detector considers the broker unavailable. Let the health check find this
	// session then; see [Forwarder.outageError].
	if s.outageDetector.Readiness(now) != nil {
		s.f.failingSession.Store(s)
	}
}

// recordBrokerResponse records that the broker responded, which ends an outage.
//
// Even a rejection is a response. After an outage, it logs the recovery and wakes the claim loop from its backoff.
func (s *forwarderSession) recordBrokerResponse() {
	if recovered := s.outageDetector.RecordResponse(); recovered {
		logBrokerRecovered.Log(s.f.cfg.Logger, nil)
		s.claimNow.signal()
	}
	s.brokerErr = nil
}

// handleOutage reacts to an outage that the detector has recorded. It sets the error that RunOnce returns, and releases
// the rows with undecided failures without counting a rejection, because the outage explains those failures.
//
// tripped is true if this failure began the stop of publishing. Only then does handleOutage log the outage and wake the
// claim loop, whose next check starts the backoff.
func (s *forwarderSession) handleOutage(err error, tripped bool) {
	s.brokerErr = fmt.Errorf("outboxstore: the broker is unavailable: %w", err)
	if tripped {
		logBrokerUnavailable.Log(s.f.cfg.Logger, truncateError(err), watermill.LogFields{"times": s.outageDetector.Trips()})
		s.claimNow.signal()
	}
	s.releaseUndecided()
}

// rejectUndecidedIfBrokerWorks counts a rejection for each row that failed for an unknown reason, if another row
// has been published since its claim, which shows that the broker was available. The other failed
// rows stay undecided. During shutdown, all of them are released without a rejection instead.
func (s *forwarderSession) rejectUndecidedIfBrokerWorks() {
	if s.runCtx.Err() != nil { // during shutdown, the error may only mean that the publisher was closed
		s.releaseUndecided()
	}

	undecided := s.undecided[:0]
	for _, failure := range s.undecided {
		brokerWasAvailable := s.publishedCount > failure.lane[0].publishedCountAtClaim
		if brokerWasAvailable {
			s.bufferRejection(failure.lane, failure.err, s.f.cfg.unclassifiedPolicy())
		} else {
			undecided = append(undecided, failure)
		}
	}
	s.undecided = undecided
}

// releaseUndecided releases the rows that failed to publish for an unknown reason, without counting
// a rejection. Each gets a backoff delay, so that other rows are tried first.
func (s *forwarderSession) releaseUndecided() {
	for _, failure := range s.undecided {
		failed := failure.lane[0]
		delay := s.f.cfg.outageConfig().RetryDelay(failed.outageRow())
		s.bufferOutageRelease(failure.lane, failure.err, delay)
	}
	s.undecided = nil
}

// resolveUndecided is called when publishing ends, and decides the rows that failed for an unknown reason.
// [forwarderSession.rejectUndecidedIfBrokerWorks] counts a rejection for those whose message was the cause. The rest
// are released for a later retry, without a rejection.
func (s *forwarderSession) resolveUndecided() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resolveUndecidedLocked()
}

// resolveUndecidedLocked implements [forwarderSession.resolveUndecided] for a caller that holds s.mu. If a failure
// remains unexplained, it also sets s.brokerErr, so that RunOnce reports the failure.
func (s *forwarderSession) resolveUndecidedLocked() {
	s.rejectUndecidedIfBrokerWorks()

	for _, failure := range s.undecided {
		s.f.logRepeating(logFailureUnclassified, truncateError(failure.err), s.f.logFields(failure.lane[0].claimed))
		s.brokerErr = fmt.Errorf("outboxstore: no message could be published: %w", failure.err)
	}

	if len(s.undecided) > 0 {
		s.releaseUndecided()
		s.outcomesAdded.signal()
	}
}

// resolveUndecidedIfOverdue rejects or releases all rows that failed for an unknown reason, once any of them has
// been undecided for longer than PublishTimeout. Without this timeout, another row's stuck publish
// call could postpone the decision indefinitely.
func (s *forwarderSession) resolveUndecidedIfOverdue() {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, failure := range s.undecided {
		if time.Since(failure.failedAt) > s.f.cfg.PublishTimeout {
			s.resolveUndecidedLocked()
			return
		}
	}
}

// outageError returns the last publish error during an outage, and otherwise nil.
func (f *Forwarder) outageError() error {
	s := f.failingSession.Load()
	if s == nil {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	// The detector assumes a recovery if no publish has failed by the time that a retry was due. A retry that hangs
	// has not failed yet either. Pass the start of the oldest running call, so that the outage is still reported.
	oldestCall := time.Now()
	for _, row := range s.leased {
		if row.isPublishing() && row.publishingSince.Before(oldestCall) {
			oldestCall = row.publishingSince
		}
	}

	return s.outageDetector.Readiness(oldestCall)
}
