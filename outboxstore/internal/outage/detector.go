package outage

import "time"

// Detector decides whether the broker is unavailable. An outage begins when the publisher reports
// one, or after [Probes] consecutive unclassified errors. Errors that a partial outage explains (see
// [Throttle]) say nothing about the broker, so they are not counted.
//
// During an outage, the detector alternates between two states. While it is down, the forwarder
// publishes nothing. After a backoff, the forwarder probes the broker with a few rows. Any response
// of the broker ends the outage.
//
// A Detector is not safe for concurrent use.
type Detector struct {
	cfg               Config
	backoffEnd        time.Time     // zero unless a backoff has begun
	unavailableCounts map[int64]int // by Seq, how often an unpublished row found the broker unavailable
	outageState
}

// outageState is the state that a response of the broker resets.
type outageState struct {
	failures                int  // unclassified failures since the last backoff ended
	down                    bool // publishing is stopped until the backoff ends
	trips                   int  // how often the detector went down ("tripped") during this outage
	lastFailureWasRowsFirst bool // the row of the last counted failure had not failed before
	shortBackoffs           int  // the trips that got the shortest backoff; see [Detector.AdvanceBackoff]

	// These fields serve [Detector.Readiness].
	readinessErr      error     // the last publish error of the outage
	retryBy           time.Time // the latest time at which the next probe begins; readinessErr expires then
	lastFailedSeq     int64     // the row of the last unclassified failure, or 0
	severalRowsFailed bool      // more than one row has failed with an unclassified error
}

// maxUnavailableCounts limits Detector.unavailableCounts. An entry is not removed when another forwarder publishes its
// row, so the map would otherwise keep growing. A map above the limit is cleared only when the broker responds, because
// [Detector.Penalty] needs the counts during an outage.
const maxUnavailableCounts = 10_000

// NewDetector returns a detector that considers the broker available.
func NewDetector(cfg Config) *Detector {
	return &Detector{cfg: cfg, unavailableCounts: map[int64]int{}}
}

// RecordResponse records that the broker accepted or rejected a message, or reported a busy destination.
// It reports whether that has ended an outage.
//
// It resets the failure count, the backoff and the readiness error. The penalties of individual rows remain.
func (d *Detector) RecordResponse() (recovered bool) {
	if len(d.unavailableCounts) > maxUnavailableCounts {
		clear(d.unavailableCounts)
	}
	recovered = d.trips > 0
	d.outageState = outageState{}
	return recovered
}

// Forget drops the failure count of a row that was published, because its [Detector.Penalty] is no longer needed.
func (d *Detector) Forget(seq int64) { delete(d.unavailableCounts, seq) }

// RecordUnavailable records that the publisher reported an outage. It reports whether the detector went
// down as a result.
//
// It also counts the failure toward the [Detector.Penalty] of row seq, and makes [Detector.Readiness] return err.
func (d *Detector) RecordUnavailable(seq int64, err error, now time.Time) (tripped bool) {
	d.unavailableCounts[seq]++
	d.failReadiness(err, now)
	return d.trip()
}

// RecordUnclassified records an error that either the message or the broker may have caused. It reports
// whether the detector went down as a result.
//
// failure is the result of [Throttle.RecordFailure] for the same error. If failure.Expected is set, the error does not
// count toward an outage. During an outage, RecordUnclassified also makes [Detector.Readiness] return err, once several
// rows have failed.
func (d *Detector) RecordUnclassified(seq int64, err error, failure Failure, now time.Time) (tripped bool) {
	if !failure.Expected {
		d.lastFailureWasRowsFirst = failure.First
		d.failures++
	}

	if d.failures >= Probes {
		tripped = d.trip()
	}

	// A single failing row must not fail readiness. An unready service may get no more traffic, so
	// no other row would ever show that the broker is available.
	if d.lastFailedSeq != 0 && d.lastFailedSeq != seq {
		d.severalRowsFailed = true
	}
	d.lastFailedSeq = seq

	if d.trips > 0 && d.severalRowsFailed {
		d.failReadiness(err, now)
	}

	return tripped
}

// IsDown reports whether the forwarder must stop publishing.
func (d *Detector) IsDown() bool { return d.down }

// Trips returns how often the detector went down during the current outage, or 0 if there is none.
func (d *Detector) Trips() int { return d.trips }

// AdvanceBackoff returns how long the next claim must wait. The first call after the detector went down
// starts the backoff. Once AdvanceBackoff has returned 0, the detector is no longer down.
//
// After unclassified errors, the backoff stays at its minimum of 1 s while the probes find rows that have not failed
// before. A new forwarder therefore gets past 100 failing rows in about 15 s. If they have failed before, that takes up
// to 5 min.
func (d *Detector) AdvanceBackoff(now time.Time) time.Duration {
	if d.down {
		if d.backoffEnd.IsZero() {
			// The backoff doubles with each trip after the first, not counting the trips that got the shortest backoff
			// below.
			steps := d.trips - 1 - d.shortBackoffs

			// If the most recent failure was that row's first, the apparent outage may be just a
			// series of bad messages. Use the shortest backoff, to reach the rows behind them
			// quickly.
			if d.lastFailureWasRowsFirst {
				steps = 0
				d.lastFailureWasRowsFirst = false
				d.shortBackoffs++
			}

			d.backoffEnd = now.Add(d.cfg.backoff(steps))
		}

		if wait := d.backoffEnd.Sub(now); wait > 0 {
			return wait
		}

		d.down = false
		d.failures = 0
	}

	d.backoffEnd = time.Time{}
	return 0
}

// Penalty is positive for a row that may itself be causing outages, because it has found the broker
// unavailable at least twice. Rows with a lower penalty should be published first.
func (d *Detector) Penalty(seq int64) int {
	return max(d.unavailableCounts[seq]-1, 0)
}

// Readiness returns the last publish error during an outage, and otherwise nil. oldestCall is the
// start of the oldest publish call in progress, or the current time if there is none.
//
// The forwarder learns of a recovery only by publishing, and another process may publish all
// remaining rows, so that this forwarder never probes again. The error therefore expires at retryBy, unless another
// failure renews it. A call that began before retryBy and is still running may yet fail, so the error lasts until that
// call returns.
//
// The router's health check reports the result.
func (d *Detector) Readiness(oldestCall time.Time) error {
	if oldestCall.Before(d.retryBy) {
		return d.readinessErr
	}
	return nil
}

// trip takes the detector down, and reports whether it was up.
func (d *Detector) trip() bool {
	if d.down {
		return false
	}
	d.down = true
	d.trips++
	return true
}

// failReadiness makes [Detector.Readiness] return err until the next retry is overdue.
func (d *Detector) failReadiness(err error, now time.Time) {
	d.readinessErr = err

	// No backoff exceeds MaxBackoff. The rest allows for the next poll and the claim.
	d.retryBy = now.Add(d.cfg.MaxBackoff + d.cfg.Poll + time.Second)
}
