package outage

import (
	"errors"
	"testing"
	"time"
)

func TestDetector(t *testing.T) {
	retry := Failure{}
	first := Failure{First: true}
	expected := Failure{Expected: true}

	rules{
		"the publisher can report an outage": {down(false), ready(true), unavailable, down(true), ready(false)},
		"ten unclassified errors are an outage": {
			repeat(9, rowFails(1, retry)), down(false), rowFails(2, retry), down(true), ready(false),
		},
		"a response restarts the count": {
			repeat(9, rowFails(1, retry)), respondsWithoutOutage, repeat(9, rowFails(1, retry)), down(false),
		},
		"a partial outage is not counted": {repeat(20, rowFails(1, expected)), down(false)},
		"a probe gets ten new attempts": {
			repeat(10, rowFails(1, retry)), backsOff(time.Second), repeat(9, rowFails(1, retry)), down(false),
		},
		"a response ends the outage": {unavailable, recovers, down(false), ready(true), backsOff(0)},

		"the backoff doubles up to the limit": {
			unavailable, backsOff(time.Second), unavailable, backsOff(2 * time.Second), unavailable,
			backsOff(4 * time.Second), unavailable, backsOff(8 * time.Second),
			unavailable, backsOff(16 * time.Second), repeat(2, unavailable, backsOff(30*time.Second)),
		},
		"in-flight calls do not advance the backoff": {repeat(5, unavailable), backsOff(time.Second)},
		"a response resets the backoff": {
			unavailable, backsOff(time.Second), recovers, unavailable, backsOff(time.Second),
		},
		"first failures do not advance the backoff": {
			repeat(3, repeat(10, rowFails(1, first)), backsOff(time.Second)),
			repeat(10, rowFails(1, retry)), backsOff(time.Second), repeat(10, rowFails(1, retry)),
			backsOff(2 * time.Second),
		},

		"one failing row does not fail readiness": {repeat(10, rowFails(1, retry)), down(true), ready(true)},
		"readiness fails only during an outage":   {rowFails(1, retry), rowFails(2, retry), ready(true)},
		"readiness recovers if no retry fails": {
			unavailable, after(31 * time.Second), ready(false), after(time.Second), ready(true),
		},

		"penalties survive an outage with any number of rows": {
			repeat(2, unavailableFor(maxUnavailableCounts+1)), penalty(1),
		},
		"a response drops the penalties only above the limit": {
			repeat(2, unavailableFor(maxUnavailableCounts)), recovers, penalty(1),
			unavailableFor(maxUnavailableCounts + 1), recovers, penalty(0),
		},
		"a row that meets two outages goes last until it is published": {
			unavailable, penalty(0), recovers, unavailable, penalty(1), func(s *scenario) { s.detector.Forget(1) },
			penalty(0),
		},
	}.check(t)
}

var errPublish = errors.New("publish failed")

// unavailable records that the publisher has reported an outage for row 1.
func unavailable(s *scenario) {
	wasDown := s.detector.IsDown()
	s.Equal(!wasDown, s.detector.RecordUnavailable(1, errPublish, s.now), "tripped")
}

func unavailableFor(rows int64) step {
	return func(s *scenario) {
		for i := range rows {
			s.detector.RecordUnavailable(i+1, errPublish, s.now)
		}
	}
}

// rowFails records an unclassified error for a row.
func rowFails(seq int64, f Failure) step {
	return func(s *scenario) {
		wasDown := s.detector.IsDown()
		tripped := s.detector.RecordUnclassified(seq, errPublish, f, s.now)
		s.Equal(!wasDown && s.detector.IsDown(), tripped, "tripped")
	}
}

func recovers(s *scenario) { s.True(s.detector.RecordResponse(), "recovered") }

func respondsWithoutOutage(s *scenario) { s.False(s.detector.RecordResponse(), "recovered") }

func down(want bool) step { return func(s *scenario) { s.Equal(want, s.detector.IsDown(), "down") } }

func ready(want bool) step {
	return func(s *scenario) { s.Equal(want, s.detector.Readiness(s.now) == nil, "ready") }
}

func penalty(want int) step { return func(s *scenario) { s.Equal(want, s.detector.Penalty(1)) } }

// backsOff expects a backoff, and waits for its end.
func backsOff(want time.Duration) step {
	return func(s *scenario) {
		wait := s.detector.AdvanceBackoff(s.now)
		s.about(want, wait)
		s.now = s.now.Add(wait)
		s.Zero(s.detector.AdvanceBackoff(s.now))
		s.False(s.detector.IsDown())
	}
}
