package outage

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// This file uses these terms:
//
//   - An untried row has no recorded failure.
//   - A known row has failed, and other rows were published afterward, which suggests that the broker is not the
//     cause.
//   - An expected failure is one that a partial outage explains. Only those count toward opening a [failureBreaker].

// Throttle limits the publish calls for rows that are likely to fail with an unclassified error.
// Such rows accumulate during a partial outage, in which only some topics or messages fail. If each
// were tried whenever it became due, they would occupy the workers and look like an outage of the
// whole broker.
//
// Each topic has two circuit breakers (see [failureBreaker]), which delay rows after a series of failures:
//
//   - topicThrottle.retryBreaker delays rows that have failed before, for as long as they keep failing.
//   - topicThrottle.untriedBreaker spreads out a burst of rows that were never tried, so that other topics
//     are not queued behind them. Such a row may be publishable, so it is given a later time (its
//     reservation) at which it is tried regardless of the breakers.
//
// A Throttle is not safe for concurrent use.
type Throttle struct {
	cfg                Config
	successes          int64                // number of published rows
	healthyTopics      map[string]time.Time // last success of each topic that has had no new failure since
	successesAtFailure map[int64]int64      // by Seq, the value of successes when a row failed, or staysKnown
	delayedUntried     map[int64]bool       // by Seq; true if the row has a reservation
	topics             map[string]*topicThrottle
	lastDueSlot        time.Time // the last of the 1 ms slots that [Throttle.ScheduleIfThrottled] gives to delayed rows
}

// staysKnown is below any count of successes, so a row with this entry in successesAtFailure remains a known row.
const staysKnown = -1

// topicThrottle is the state of a topic whose rows have failed.
type topicThrottle struct {
	failures                     int           // failed calls; reset when a row that had failed is published
	lastFailure                  time.Time     // when the last failed publish call ended
	lastCallTook                 time.Duration // the duration of that call
	lastReservation              time.Time     // the last reservation given to an untried row
	lastMixedSuccess             time.Time     // the topic's last success after more than [Probes] failures
	retryBreaker, untriedBreaker failureBreaker
}

// healthyFor is how long a successful publish counts as evidence that only some topics or messages
// are failing, rather than the whole broker. The success must be on a topic that has not failed
// since, or on the failing topic after more than [Probes] failures.
const healthyFor = time.Hour

// Failure describes an unclassified error.
type Failure struct {
	// Expected is set if earlier results show that only some topics or messages are failing, so that
	// the error is no sign of a broker outage.
	Expected bool
	// First is set for the row's first recorded failure.
	First bool
}

// NewThrottle returns a throttle that delays no row.
func NewThrottle(cfg Config) *Throttle {
	return &Throttle{
		cfg:                cfg,
		healthyTopics:      map[string]time.Time{},
		topics:             map[string]*topicThrottle{},
		successesAtFailure: map[int64]int64{},
		delayedUntried:     map[int64]bool{},
	}
}

// RecordPublished records that the row was published. If the row had failed before, the outage may be
// over, so all throttling of its topic ends.
//
// The success also makes the topic healthy, and makes every row that has failed so far a known row.
func (th *Throttle) RecordPublished(row Row, now time.Time) {
	if failed, _ := th.failureHistory(row); failed {
		delete(th.topics, row.Topic)
	} else if t, found := th.topics[row.Topic]; found {
		// An untried row has succeeded, so stop delaying those. The rows that have failed stay delayed.
		t.untriedBreaker = failureBreaker{}
		if t.failures > Probes {
			t.lastMixedSuccess = now
		}
	}

	delete(th.successesAtFailure, row.Seq)
	delete(th.delayedUntried, row.Seq)

	th.successes++
	clearIfFull(th.healthyTopics, maxTopics)
	th.healthyTopics[row.Topic] = now
}

// RecordFailure records an unclassified error of a publish call that began at started.
//
// It may open one of the topic's breakers, and it ends the row's reservation. The caller passes the result to
// [Detector.RecordUnclassified].
func (th *Throttle) RecordFailure(row Row, started, now time.Time) Failure {
	clearIfFull(th.successesAtFailure, maxRows)
	maxBackoff := th.cfg.MaxBackoff

	// Reset the topic after three times MaxBackoff without a failure. An earlier outage says nothing about this one.
	// The gap is divided, because multiplying a very large MaxBackoff could overflow.
	t, found := th.topics[row.Topic]
	if !found || started.Sub(t.lastFailure)/3 > maxBackoff {
		clearIfFull(th.topics, maxTopics)
		t = &topicThrottle{}
		th.topics[row.Topic] = t
	}

	t.failures++
	t.lastFailure = now
	t.lastCallTook = now.Sub(started)

	_, recorded := th.successesAtFailure[row.Seq]
	failedBefore, known := th.failureHistory(row)

	// If the row is not known, the broker may be the cause, so the topic's last success no longer shows that the broker
	// works. The failure of a known row says nothing new.
	if !known {
		delete(th.healthyTopics, row.Topic)
	}

	// The failure is no sign of a broker outage if the row is known to fail while others succeed. The
	// same holds for a topic that keeps failing while its other rows, or other topics, succeed.
	expected := known
	if !known && t.failures > Probes {
		expected = now.Sub(t.lastMixedSuccess) < healthyFor || th.anyTopicHealthy(now)
	}

	switch {
	case expected && failedBefore:
		t.retryBreaker.recordFailure(started, now, th.successes, maxBackoff)

	// A row with a reservation has already been spaced out, so its failure does not count toward opening the breaker.
	case expected && !th.hasReservation(row):
		// An untried row may be publishable, so this breaker opens for at most a second.
		t.untriedBreaker.recordFailure(started, now, th.successes, min(time.Second, maxBackoff))
	}

	delete(th.delayedUntried, row.Seq)

	// With the current count, the row becomes known at the next success. A known row must not lose that status.
	if known {
		th.successesAtFailure[row.Seq] = staysKnown
	} else {
		th.successesAtFailure[row.Seq] = th.successes
	}

	return Failure{Expected: expected, First: !recorded}
}

// MayDelay reports whether the topic has recorded failures. If not, [Throttle.ScheduleIfThrottled] delays none of
// its rows.
//
// The forwarder calls it first, to avoid reading the clock for each message of a healthy topic.
func (th *Throttle) MayDelay(topic string) bool { return th.topics[topic] != nil }

// ScheduleIfThrottled reports whether the row must be released without a publish call, and if so, its delay.
// workers is the current limit of concurrent publish calls.
//
// A burst of untried rows gets about half of the workers. With 8 workers and 300 ms per failed
// call, 100 failing rows delay the healthy rows of their topic by up to about 8 s.
//
// The caller must release a throttled row with that delay, because the call changes the schedule: it advances
// th.lastDueSlot, and may give an untried row its reservation.
func (th *Throttle) ScheduleIfThrottled(row Row, workers int, now time.Time) (delay time.Duration, throttled bool) {
	t, found := th.topics[row.Topic]
	if !found {
		return 0, false
	}

	failed, _ := th.failureHistory(row)
	switch {
	case failed && t.retryBreaker.isOpen(now):
		delay = th.cfg.RetryDelay(row)

	case !failed && t.untriedBreaker.isOpen(now) && !th.hasReservation(row):
		clearIfFull(th.delayedUntried, maxRows)

		// Schedule the untried rows one after another, spaced so that their publish calls occupy
		// half of the workers. The schedule reaches at most MaxBackoff ahead, so that publishing
		// resumes soon after the outage. A row that does not fit is delayed by MaxBackoff, and may
		// then be delayed again.
		delay = max(t.lastReservation.Sub(now), 0) + 2*t.lastCallTook/time.Duration(workers)
		fits := delay < th.cfg.MaxBackoff

		th.delayedUntried[row.Seq] = fits
		if fits {
			t.lastReservation = now.Add(delay)
		} else {
			delay = th.cfg.MaxBackoff
		}

	default:
		return 0, false
	}

	// Space the due times of delayed rows 1 ms apart, up to MaxRetry ahead. A large backlog that
	// became due all together would delay other topics.
	queued := min(max(th.lastDueSlot.Sub(now), 0)+staggerInterval/staggerGroupSize, th.cfg.MaxRetry)
	th.lastDueSlot = now.Add(queued)
	return max(delay, queued), true
}

// failureHistory reports whether the row has failed before. known reports whether another row was
// published after such a failure, which suggests that the broker as a whole is not the cause. A row
// with a counted rejection is always known. So is a row that the throttle has no record of but that
// has had more than [stalledAfter] attempts, for example before a restart. While its topic keeps
// failing, a known row can wait minutes for its retry.
func (th *Throttle) failureHistory(row Row) (failed, known bool) {
	if row.Rejections > 0 {
		return true, true
	}

	if successesThen, recorded := th.successesAtFailure[row.Seq]; recorded {
		return true, successesThen < th.successes
	}

	// Attempt counts claims. A row that the breaker has delayed was claimed without a publish call, so its attempts
	// are no sign of failures.
	_, delayedUntried := th.delayedUntried[row.Seq]
	known = !delayedUntried && row.Attempt > stalledAfter
	return known, known
}

// hasReservation reports whether the row was given a time at which it is tried regardless of the breakers.
func (th *Throttle) hasReservation(row Row) bool { return th.delayedUntried[row.Seq] }

// anyTopicHealthy reports whether some topic has succeeded within [healthyFor] and has not failed since. It
// drops the older entries that it passes.
func (th *Throttle) anyTopicHealthy(now time.Time) bool {
	for topic, last := range th.healthyTopics {
		if now.Sub(last) < healthyFor {
			return true
		}
		delete(th.healthyTopics, topic)
	}
	return false
}

// failureBreaker is a circuit breaker for some of a topic's rows. It opens for a short time after 10
// ([Probes]) back-to-back failures. While it is open, those rows are not published: their
// leases are released, and they become due again after a delay.
type failureBreaker struct {
	failures            int // back-to-back failures since the breaker last opened
	timeInFailedCalls   time.Duration
	lastFailure         time.Time // when the last failed call ended
	openUntil           time.Time
	trips               int   // consecutive openings between which no row of any topic was published
	publishedAtLastTrip int64 // the number of rows published until then, on any topic
}

// recordFailure records a failed publish call that began at started. published is the number of
// rows published so far, on any topic. After [Probes] back-to-back failures, it opens the breaker for at most
// maxBackoff.
func (b *failureBreaker) recordFailure(started, now time.Time, published int64, maxBackoff time.Duration) {
	minBackoff := min(time.Second, maxBackoff)

	// Calls that were already running when the breaker opened must not extend the delay.
	if b.isOpen(now) {
		return
	}

	if started.Sub(b.lastFailure) > minBackoff { // occasional failures need no throttling
		b.failures = 0
		b.timeInFailedCalls = 0
	}

	b.failures++
	b.timeInFailedCalls += now.Sub(started)
	b.lastFailure = now

	if b.failures < Probes {
		return
	}

	if published > b.publishedAtLastTrip { // some row has succeeded since the last trip, so reset the backoff
		b.trips = 0
	}

	// Delay the rows for at least as long as the failed calls took, up to maxBackoff. Slow failures
	// then leave the workers time for other rows.
	backoff := timeutil.Jittered(minBackoff, maxBackoff, b.trips)
	b.openUntil = now.Add(max(backoff, min(b.timeInFailedCalls, maxBackoff)))

	b.failures = 0
	b.timeInFailedCalls = 0
	b.trips++
	b.publishedAtLastTrip = published
}

func (b *failureBreaker) isOpen(now time.Time) bool { return now.Before(b.openUntil) }
