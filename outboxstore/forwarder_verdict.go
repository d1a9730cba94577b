package outboxstore

import (
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"
)

// verdict holds the state for deciding whether the message or the broker caused an unclassified
// publisher error, which is one not marked as [ErrRejected], [ErrBusy] or [ErrUnavailable]. The
// failed row, called a suspect, stays leased and blocks its ordering key until a decision:
//
//   - If the forwarder has published another row since it claimed the suspect, the broker is
//     available, and the failure counts as a rejection.
//   - If 10 unclassified errors occur in a row, or the publisher returns [ErrUnavailable], this is
//     an outage, and no rejection is counted. Errors that a partial outage explains (see
//     [throttle]) say nothing about the broker, so they are not among those 10.
//   - If no other row is left to try, or the decision takes longer than PublishTimeout, the suspect
//     is retried later, and no rejection is counted.
type verdict struct {
	suspects []suspicion
	fails    int // unclassified failures since the broker last responded or the last pause ended
	down     bool
	downs    int   // outages detected since the broker last responded
	untried  bool  // whether the last unclassified failure was that row's first
	err      error // the error that stopped publishing; nil once the broker responds
	// shortPauses counts the outages whose pause did not advance the backoff, because untried was set.
	shortPauses int

	// These fields serve the router's readiness check, and are reset when the broker responds.
	outage      outage
	lastSeq     int64 // the row of the last unclassified failure
	severalRows bool  // more than one row has had an unclassified failure
}

type suspicion struct {
	lane  []*item
	err   error
	since time.Time
}

// probes is the number of consecutive publish errors of unknown cause at which the broker is
// considered unavailable. During an outage, it is also the maximum number of rows claimed to test
// whether the broker is back.
const probes = 10

// suspect records that publishing the first of the given rows failed with an error that does not
// show whether the message or the broker is the cause. [verdict] describes how that is decided.
//
// The caller must hold s.mu, as for all methods in this file except judge and judgeLate.
func (s *session) suspect(lane []*item, err error, started time.Time) {
	v := &s.verdict
	s.f.count(s.f.metrics.Unclassified, lane[0].claimed)
	for _, it := range lane {
		it.done = true
	}
	v.suspects = append(v.suspects, suspicion{lane: lane, err: err, since: time.Now()})
	if expected, first := s.throttle.recordFailure(lane[0].claimed, started, s.f.cfg.MaxPause); !expected {
		v.untried = first
		v.fails++
	}
	switch {
	case v.down:
		s.releaseSuspects()
	case v.fails >= probes:
		s.goDown(err)
	}
	// A single failing row must not fail readiness. An unready service may get no more traffic, so
	// no other row would ever show that the broker is available.
	seq := lane[0].claimed.Lease.Seq
	v.severalRows, v.lastSeq = v.severalRows || v.lastSeq != 0 && v.lastSeq != seq, seq
	if v.downs > 0 && v.severalRows {
		s.reportOutage(err)
	}
}

// maxCuts limits the size of the map in which a forwarder remembers the rows that it failed to
// publish. An entry is not removed when another forwarder publishes its row, so the map would
// otherwise keep growing.
const maxCuts = 10_000

// alive records that the broker responded, which ends an outage.
func (s *session) alive() {
	if len(s.cuts) > maxCuts {
		clear(s.cuts)
	}
	v := &s.verdict
	if v.down || v.downs > 0 {
		logBrokerRecovered.Log(s.f.cfg.Logger, nil)
		s.again.signal()
	}
	v.fails, v.down, v.downs, v.untried, v.err = 0, false, 0, false, nil
	v.shortPauses, v.outage, v.lastSeq, v.severalRows = 0, outage{}, 0, false
}

// goDown records a broker outage, which pauses publishing. Rows that failed earlier for an unknown
// reason are released without counting a rejection, because the outage explains their failure.
func (s *session) goDown(err error) {
	v := &s.verdict
	v.err = fmt.Errorf("outboxstore: the broker is unavailable: %w", err)
	if errors.Is(err, ErrUnavailable) { // suspect reports the other outages
		s.reportOutage(err)
	}
	if !v.down {
		v.down = true
		v.downs++
		logBrokerUnavailable.Log(s.f.cfg.Logger, brief(err), watermill.LogFields{"times": v.downs})
		s.again.signal()
	}
	s.releaseSuspects()
}

// judgeSuspects counts a rejection for each row that failed for an unknown reason, if another row
// has been published since its claim, which shows that the broker was available. The other failed
// rows stay undecided. During shutdown, all of them are released without a rejection instead.
func (s *session) judgeSuspects() {
	v := &s.verdict
	if s.ending.Err() != nil { // during shutdown, the error may only mean that the publisher was closed
		s.releaseSuspects()
	}
	left := v.suspects[:0]
	for _, suspect := range v.suspects {
		if s.published > suspect.lane[0].before {
			s.reject(suspect.lane, suspect.err, s.f.cfg.unclassifiedPolicy())
		} else {
			left = append(left, suspect)
		}
	}
	v.suspects = left
}

// releaseSuspects releases the rows that failed to publish for an unknown reason, without counting
// a rejection. Each gets a backoff delay, so that other rows are tried first.
func (s *session) releaseSuspects() {
	for _, suspect := range s.verdict.suspects {
		s.release(suspect.lane, s.f.uncountedDelay(suspect.lane[0].claimed))
	}
	s.verdict.suspects = nil
}

// uncountedDelay returns the backoff of a row that is retried without counting a rejection.
func (f *Forwarder) uncountedDelay(c Claimed) time.Duration {
	return grow(min(time.Second, f.cfg.MaxPause), f.cfg.MaxPause, c.Attempt-1)
}

// judge is called when publishing ends, and decides the rows that failed for an unknown reason.
// [session.judgeSuspects] counts a rejection for those whose message was the cause. The rest are
// released for a later retry, without a rejection.
func (s *session) judge() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conclude()
}

func (s *session) conclude() {
	s.judgeSuspects()
	for _, suspect := range s.verdict.suspects {
		s.f.logError(logFailureUnclassified, brief(suspect.err), s.f.fields(suspect.lane[0].claimed))
		s.verdict.err = fmt.Errorf("outboxstore: no message could be published: %w", suspect.err)
	}
	if len(s.verdict.suspects) > 0 {
		s.releaseSuspects()
		s.changed.signal()
	}
}

// judgeLate rejects or releases all rows that failed for an unknown reason, once any of them has
// been undecided for longer than PublishTimeout. Without this timeout, another row's stuck publish
// call could postpone the decision indefinitely.
func (s *session) judgeLate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, suspect := range s.verdict.suspects {
		if time.Since(suspect.since) > s.f.cfg.PublishTimeout {
			s.conclude()
			return
		}
	}
}
