package outage

import (
	"testing"
	"time"
)

func TestThrottle(t *testing.T) {
	const quick = 40 * time.Millisecond
	mail := Row{Seq: 1000, Topic: "mail", Attempt: 1}
	rejected := Row{Seq: 1001, Topic: "orders", Attempt: 2, Rejections: 1}

	unexplained := Failure{First: true}
	explained := Failure{First: true, Expected: true}
	mayDelay := func(want bool) step { return func(s *scenario) { s.Equal(want, s.throttle.MayDelay("orders")) } }

	rules{
		"failures without any success are unexplained": {
			newRowsFail(30, quick), failsAs(firstAttempt(1), unexplained),
			failsAs(Row{Seq: 1, Topic: "orders", Attempt: 2}, Failure{}), passes(firstAttempt(2)),
		},
		"a later success explains a row's next failure": {
			failsAs(firstAttempt(1), unexplained), succeeds(mail),
			failsAs(Row{Seq: 1, Topic: "orders", Attempt: 2}, Failure{Expected: true}),
		},
		"a stored history explains a failure": {
			failsAs(rejected, explained), failsAs(Row{Seq: 1, Topic: "orders", Attempt: 3}, unexplained),
			failsAs(Row{Seq: 2, Topic: "orders", Attempt: 4}, explained),
		},
		"a healthy topic explains an eleventh failure": {
			succeeds(mail), newRowsFail(9, quick), failsAs(firstAttempt(1), unexplained),
			failsAs(firstAttempt(2), explained),
		},
		"a success between failures explains the next": {
			newRowsFail(11, quick), succeeds(firstAttempt(1)), failsAs(firstAttempt(2), explained),
		},
		"a new failure makes a topic unhealthy": {
			succeeds(firstAttempt(1)), newRowsFail(10, quick), failsAs(firstAttempt(2), unexplained),
		},
		"a row's failures stay explained": {
			failsAs(Row{Seq: 1, Topic: "orders", Attempt: 4}, explained),
			failsAs(Row{Seq: 1, Topic: "orders", Attempt: 5}, Failure{Expected: true}),
		},
		"a topic is healthy for an hour": {
			succeeds(mail), after(time.Hour), newRowsFail(10, quick), failsAs(firstAttempt(1), unexplained),
		},
		"an earlier outage explains nothing": {
			succeeds(mail), newRowsFail(10, quick), after(2 * time.Minute), failsAs(firstAttempt(1), unexplained),
		},

		"ten failed retries delay only that topic's retries": {
			repeat(9, callFails(rejected, quick)), passes(rejected), callFails(rejected, quick),
			delayed(rejected, 2*time.Second), passes(firstAttempt(1)), passes(mail), after(2 * time.Second),
			passes(rejected),
		},
		"a healthy topic needs no clock": {
			mayDelay(false), callFails(rejected, quick), mayDelay(true), succeeds(rejected), mayDelay(false),
		},
		"occasional failures delay nothing": {
			repeat(20, callFails(rejected, quick), passes(rejected), after(2*time.Second)),
		},
		"slow failures open the breaker for as long as they took": {
			repeat(10, callFails(rejected, time.Second)), after(9 * time.Second), delayed(rejected, 2*time.Second),
			after(time.Second), passes(rejected),
		},
		"the breaker's backoff doubles while no row is published": {
			repeat(2, repeat(10, callFails(rejected, quick)), after(1500*time.Millisecond)),
			delayed(rejected, 2*time.Second),
		},
		"a success in any topic resets the breaker's backoff": {
			repeat(2, succeeds(mail), repeat(10, callFails(rejected, quick)), after(1500*time.Millisecond)),
			passes(rejected),
		},
		"a successful retry ends the throttling": {
			repeat(10, callFails(rejected, quick)), succeeds(Row{Seq: 1, Topic: "orders", Attempt: 4}),
			passes(rejected),
		},

		"untried rows are spread over half of the workers, and delayed only once": {
			succeeds(mail), newRowsFail(20, quick), delayed(firstAttempt(1), quick/4),
			delayed(firstAttempt(2), quick/2), passes(Row{Seq: 1, Topic: "orders", Attempt: 2}),
		},
		"a successful first attempt ends the delay of untried rows": {
			succeeds(mail), newRowsFail(20, quick), delayed(firstAttempt(1), quick/4), succeeds(firstAttempt(2)),
			passes(firstAttempt(3)),
		},
		"a row beyond MaxBackoff can be delayed again": {
			succeeds(mail), newRowsFail(20, 80*time.Second),
			delayed(firstAttempt(1), 20*time.Second), delayed(firstAttempt(2), 30*time.Second),
			delayed(Row{Seq: 2, Topic: "orders", Attempt: 2}, 30*time.Second),
		},
		"delayed rows are at least a millisecond apart": {
			succeeds(mail), newRowsFail(20, 0), delayed(firstAttempt(1), time.Millisecond),
			delayed(firstAttempt(2), 2*time.Millisecond),
		},
	}.check(t)
}

const testWorkers = 8

func succeeds(row Row) step { return func(s *scenario) { s.throttle.RecordPublished(row, s.now) } }

func callFails(row Row, took time.Duration) step {
	return func(s *scenario) { s.throttle.RecordFailure(row, s.now.Add(-took), s.now) }
}

func newRowsFail(n int64, took time.Duration) step {
	return func(s *scenario) {
		for i := range n {
			callFails(firstAttempt(100+i), took)(s)
		}
	}
}

// failsAs records a failure, and expects its classification.
func failsAs(row Row, want Failure) step {
	return func(s *scenario) { s.Equal(want, s.throttle.RecordFailure(row, s.now, s.now), "%+v", row) }
}

func passes(row Row) step { return delayed(row, 0) }

// delayed expects the row to be postponed by about this long.
func delayed(row Row, want time.Duration) step {
	return func(s *scenario) {
		delay, throttled := s.throttle.ScheduleIfThrottled(row, testWorkers, s.now)
		s.Equal(want > 0, throttled, "%+v", row)
		s.about(want, delay)
	}
}
