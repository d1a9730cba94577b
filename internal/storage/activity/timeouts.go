package activity

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A timeout that starts when a message is delivered can expire while the message still waits for its handler. This
// file tracks such timeouts in memory. The consumers that keep having them are listed in the [Report] of the
// router's heartbeat, from which the console's summary warns the operator.

// A consumer is reported after minTimeouts timeouts that are at most maxTimeoutGap apart. The report ends once the
// consumer has had no timeout for twice the longest gap between those timeouts, or for minQuietTime if that is longer.
const (
	minTimeouts   = 3
	maxTimeoutGap = 5 * time.Minute
	minQuietTime  = 30 * time.Second
)

// RecordTimeout records that a delivery of consumer timed out before its handler started. It does
// nothing unless [StartRecording] has been called for work, which may be nil.
func RecordTimeout(work *uow.UnitOfWork, consumer string) {
	found, ok := recorders.Load(work)
	if !ok {
		return
	}

	// The name is stored in the report, so it must be text that the database accepts.
	validName := consumer != "" && inbox.TextFault(consumer, inbox.MaxID) == ""
	if validName {
		found.(*recorder).timeouts.add(consumer)
	}
}

// consumersTimingOut returns the sorted names of the consumers whose deliveries keep timing out.
//
// The heartbeat loop calls it for each report. It also forgets the series of timeouts that have ended.
func consumersTimingOut(work *uow.UnitOfWork) []string {
	if found, ok := recorders.Load(work); ok {
		return found.(*recorder).timeouts.pruneAndListConsumers()
	}
	return nil
}

type timeouts struct {
	mu     sync.Mutex
	series map[string]timeoutSeries // by consumer
}

// timeoutSeries describes consecutive timeouts of one consumer that are close enough to count as one problem.
type timeoutSeries struct {
	count      int
	last       time.Time
	longestGap time.Duration // the longest between two timeouts
}

// hasEnded reports whether the series is over, so that another timeout starts a new one. The zero value has ended.
func (s timeoutSeries) hasEnded() bool {
	// A series that is too short to be reported stays open for maxTimeoutGap. A reported series ends once the
	// consumer has been free of timeouts for clearly longer than the gaps between them.
	if s.count < minTimeouts {
		return time.Since(s.last) > maxTimeoutGap
	}
	return time.Since(s.last) > max(minQuietTime, 2*s.longestGap)
}

// add counts a timeout of consumer, in its current series or in a new one. It ignores a new consumer once maxNames
// consumers have a series, which limits the memory if consumer names come from external input.
func (t *timeouts) add(consumer string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.series == nil {
		t.series = map[string]timeoutSeries{}
	}

	s, known := t.series[consumer]
	if s.hasEnded() {
		s = timeoutSeries{}
	} else {
		s.longestGap = max(s.longestGap, time.Since(s.last))
	}

	if known || len(t.series) < maxNames {
		t.series[consumer] = timeoutSeries{count: s.count + 1, last: time.Now(), longestGap: s.longestGap}
	}
}

// pruneAndListConsumers removes the series that have ended, and returns the sorted names of the consumers to report.
func (t *timeouts) pruneAndListConsumers() (names []string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	maps.DeleteFunc(t.series, func(_ string, s timeoutSeries) bool { return s.hasEnded() })
	for name, s := range t.series {
		if s.count >= minTimeouts {
			names = append(names, name)
		}
	}

	slices.Sort(names)
	return names
}
