package outboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/outage"
)

// This file reports publish results to the policy in package outage, and passes its decisions to the engine. The
// aim is that an outage neither makes healthy messages dead nor delays the topics that still work. Three parts decide:
//
//   - s.outageDetector stops all publishing while the broker is unavailable. It trips each time that it begins
//     such a stop.
//   - s.f.breakers delay a topic whose destination is busy. An open breaker lets no row through.
//   - s.failureThrottle delays rows that are likely to fail again while other rows succeed.

// outageConfig returns the settings that package outage needs. They are copied, because that package cannot import this
// one.
func (c ForwarderConfig) outageConfig() outage.Config {
	return outage.Config{
		MinRetry:       c.MinRetry,
		MaxRetry:       c.MaxRetry,
		MaxBackoff:     c.MaxPause,
		Poll:           c.Poll,
		WriteAllowance: queue.WriteAllowance,
	}
}

// outageRow returns the facts about the row on which package outage bases its decisions.
func outageRow(row *queue.Row) outage.Row {
	return outage.Row{Seq: row.Lease.Seq, Topic: row.Envelope.Topic, Attempt: row.Attempt, Rejections: row.Rejections}
}

// LimitClaim implements [queue.Supervisor]. During an outage, it starts the backoff, and allows a few probes once that
// has passed.
func (s *forwarderSession) LimitClaim() (probes int, wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if wait := s.outageDetector.AdvanceBackoff(time.Now()); wait > 0 {
		return 0, wait
	}

	// Trips counts how often the detector has stopped publishing since the broker last responded.
	if inOutage := s.outageDetector.Trips() > 0; inOutage {
		return outage.Probes, 0
	}
	return 0, 0
}

// IsDown implements [queue.Supervisor].
func (s *forwarderSession) IsDown() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.outageDetector.IsDown()
}

// Penalty implements [queue.Supervisor]. A message can itself cause [ErrUnavailable], and each such error stops all
// publishing. The penalty is positive for a row that has failed in that way at least twice.
func (s *forwarderSession) Penalty(row *queue.Row) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.outageDetector.Penalty(row.Lease.Seq)
}

// Admit implements [queue.Supervisor]. It refuses a row if its topic is paused, if its handler on a GoChannel is
// stopping, if the topic's breaker is open, or if the throttle delays the row.
func (s *forwarderSession) Admit(row *queue.Row) (delay time.Duration, admitted bool) {
	if s.withdrawIfPaused(row) {
		return 0, false
	}
	if s.audienceOf(row).IsStopping() {
		return stoppingDelay, false
	}

	topic := row.Envelope.Topic
	breakerMayDefer := s.f.breakers.MayDefer(topic) // the breakers are shared between sessions, and do not need s.mu

	s.mu.Lock()
	defer s.mu.Unlock()

	// MayDefer and MayDelay are quick checks that rule out a healthy topic, and save reading the clock for each message.
	if !breakerMayDefer && !s.failureThrottle.MayDelay(topic) {
		return 0, true
	}

	now := time.Now()
	if s.f.breakers.IsOpen(topic, now) {
		const failed = false // the row was not tried
		return s.f.breakers.Defer(outageRow(row), failed, now), false
	}

	delay, throttled := s.failureThrottle.ScheduleIfThrottled(outageRow(row), s.engine.WorkerLimit(), now)
	return delay, !throttled
}

// judge returns what must become of a row whose publish call has returned err, and updates the outage state. ctx is
// canceled if the graceful shutdown has timed out.
func (s *forwarderSession) judge(ctx context.Context, row *queue.Row, err error) queue.Result {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()

	switch {
	case err == nil:
		s.recordPublished(row, now)
		return queue.Completed()

	case errors.Is(err, ErrRejected):
		s.recordBrokerResponse()
		return queue.Rejected(err)

	// This error is a narrower form of ErrBusy, so it must be tested first.
	case errors.Is(err, delivery.ErrPartitionUnavailable):
		s.recordBrokerResponse()
		return s.handlePartitionBusy(row, err, now)

	case errors.Is(err, ErrBusy):
		s.recordBrokerResponse()
		return s.handleBusy(row, err, now)

	case errors.Is(err, ErrUnavailable):
		return s.handleUnavailable(row, err, now)

	case ctx.Err() != nil:
		// The shutdown has interrupted the call, which the publisher may report with any error.
		return queue.Released()

	default:
		return s.handleUnclassified(row, err, now)
	}
}

// recordPublished records that a row was published, which ends any outage.
//
// The caller must hold s.mu, as for every method below that does not lock s.mu itself.
func (s *forwarderSession) recordPublished(row *queue.Row, now time.Time) {
	// The outage detector, the topic's circuit breaker and the throttle remember earlier failures of this row and its
	// topic. The success makes those obsolete.
	published := outageRow(row)
	s.outageDetector.Forget(published.Seq)
	s.f.breakers.RecordPublished(published)
	s.failureThrottle.RecordPublished(published, now)

	// The broker is available, so earlier unexplained failures were due to their messages.
	s.recordBrokerResponse()
	s.rejectUndecided(func(*queue.Row) bool { return true })
}

// handleBusy handles an [ErrBusy] failure. It opens the breaker of the row's topic, which chooses the row's delay.
func (s *forwarderSession) handleBusy(row *queue.Row, err error, now time.Time) queue.Result {
	s.f.reportBusy(row, err)
	s.f.breakers.Open(row.Envelope.Topic, now)

	const failed = true
	delay := s.f.breakers.Defer(outageRow(row), failed, now)
	return queue.Result{Action: queue.GiveBack, Delay: delay, Reason: outageReason(err)}
}

// handlePartitionBusy handles a failure that affects only one partition of the row's topic. It leaves the topic's
// breaker closed, so that the other partitions continue. The throttle limits the calls for the rows that keep failing.
func (s *forwarderSession) handlePartitionBusy(row *queue.Row, err error, now time.Time) queue.Result {
	s.f.reportBusy(row, err)

	failed := outageRow(row)
	s.failureThrottle.RecordFailure(failed, row.DeliveringSince(), now)

	delay := s.f.cfg.outageConfig().RetryDelay(failed)
	return queue.Result{Action: queue.GiveBack, Delay: delay, Reason: outageReason(err)}
}

// reportBusy counts and logs the failure of a row whose destination is busy.
func (f *Forwarder) reportBusy(row *queue.Row, err error) {
	f.telemetry.Count(f.telemetry.Metrics.Unavailable, row)
	logTopicBusy.LogRepeating(f.cfg.Logger, queue.TruncateError(err), f.telemetry.LogFields(row))
}

// handleUnavailable handles an [ErrUnavailable] failure. It stops publishing, and makes the health check report the
// outage.
func (s *forwarderSession) handleUnavailable(row *queue.Row, err error, now time.Time) queue.Result {
	s.f.telemetry.Count(s.f.telemetry.Metrics.Unavailable, row)

	// The health check finds the outage through failingSession; see [Forwarder.outageError].
	s.f.failingSession.Store(s)
	tripped := s.outageDetector.RecordUnavailable(row.Lease.Seq, err, now)
	s.handleOutage(err, tripped)

	// Without a delay, the row keeps its due time, so that its age reflects the outage.
	return queue.Result{Action: queue.GiveBack, Reason: outageReason(err)}
}

// outageReason returns the text that a row stores after an error that does not count as a rejection, so that
// [Store.FailureGroups] can report it.
func outageReason(err error) string {
	return cmp.Or(inbox.Clean(err.Error(), MaxErrorLength), "the publisher returned an empty error")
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
	row *queue.Row
	err error
}

// handleUnclassified handles an unclassified failure; see [undecidedFailure].
func (s *forwarderSession) handleUnclassified(row *queue.Row, err error, now time.Time) queue.Result {
	s.f.telemetry.Count(s.f.telemetry.Metrics.Unclassified, row)
	s.undecided = append(s.undecided, undecidedFailure{row: row, err: err})

	// The throttle records the failure, and says whether it was expected from earlier failures. The detector does not
	// count an expected failure toward an outage.
	failure := s.failureThrottle.RecordFailure(outageRow(row), row.DeliveringSince(), now)

	// If this failure starts an outage, or an outage began during the call, the broker explains it. The rows with
	// undecided failures are then released without a rejection.
	tripped := s.outageDetector.RecordUnclassified(row.Lease.Seq, err, failure, now)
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

	return queue.Result{Action: queue.Hold}
}

// recordBrokerResponse records that the broker responded, which ends an outage.
//
// Even a rejection is a response. After an outage, it logs the recovery and wakes the claim loop from its backoff.
func (s *forwarderSession) recordBrokerResponse() {
	if recovered := s.outageDetector.RecordResponse(); recovered {
		logBrokerRecovered.Log(s.f.cfg.Logger, nil)
		s.engine.ClaimNow()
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
		logBrokerUnavailable.Log(s.f.cfg.Logger, queue.TruncateError(err), watermill.LogFields{"times": s.outageDetector.Trips()})
		s.engine.ClaimNow()
	}
	s.releaseUndecided()
}

// rejectUndecided counts a rejection for each undecided row for which brokerWorked returns true. The other rows stay
// undecided. During shutdown, all of them are released without a rejection instead.
func (s *forwarderSession) rejectUndecided(brokerWorked func(*queue.Row) bool) {
	if s.runCtx.Err() != nil { // during shutdown, the error may only mean that the publisher was closed
		s.releaseUndecided()
	}

	undecided := s.undecided[:0]
	for _, failure := range s.undecided {
		if brokerWorked(failure.row) {
			s.engine.RejectHeld(failure.row, failure.err, s.f.cfg.unclassifiedPolicy())
		} else {
			undecided = append(undecided, failure)
		}
	}
	s.undecided = undecided
}

// releaseUndecided releases the undecided rows, without counting a rejection. Each gets a backoff delay, so that other
// rows are tried first.
func (s *forwarderSession) releaseUndecided() {
	for _, failure := range s.undecided {
		delay := s.f.cfg.outageConfig().RetryDelay(outageRow(failure.row))
		s.engine.ReleaseHeld(failure.row, delay, outageReason(failure.err))
	}
	s.undecided = nil
}

// DecideHeld implements [queue.Supervisor]. It counts a rejection for an undecided row if another row has been
// published since its claim, which shows that the broker was available. The rest are released for a later retry, and
// RunOnce reports their failure.
func (s *forwarderSession) DecideHeld() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.rejectUndecided(s.engine.CompletedSinceClaim)

	for _, failure := range s.undecided {
		fields := s.f.telemetry.LogFields(failure.row)
		logFailureUnclassified.LogRepeating(s.f.cfg.Logger, queue.TruncateError(failure.err), fields)
		s.brokerErr = fmt.Errorf("outboxstore: no message could be published: %w", failure.err)
	}
	s.releaseUndecided()
}

// AbandonHeld implements [queue.Supervisor].
func (s *forwarderSession) AbandonHeld() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseUndecided()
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
	return s.outageDetector.Readiness(s.engine.OldestDelivery())
}
