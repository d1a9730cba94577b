package outboxstore

import (
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"
)

// verdict is the state that a session uses to distinguish a rejection from an outage when the
// publisher returns an unclassified error. The failed row becomes a suspect and blocks its ordering
// key until one of the following happens:
//
//   - Another row is published after the suspect was claimed. The broker is available, so the
//     failure counts as a rejection.
//   - The number of consecutive unclassified failures reaches [probes], or the publisher returns
//     [ErrUnavailable]. This is an outage, and no rejection is counted.
//   - No other row is left to try. The suspect is retried later, without a rejection and with no
//     limit on retries.
type verdict struct {
	suspects []suspicion
	fails    int // unclassified failures since the broker last responded or the last pause ended
	down     bool
	downs    int            // outages detected since the broker last responded
	untried  bool           // whether the last unclassified failure was that row's first
	tried    map[int64]bool // rows with an unclassified failure since the broker last responded
	err      error          // the error that stopped publishing; nil once the broker responds
}

type suspicion struct {
	lane  []*item
	err   error
	since time.Time
}

// probes is the number of rows that are tried to determine whether the broker is available.
const probes = 10

// suspect records an unclassified failure. The caller must hold s.mu, as for all methods in this
// file except judge and judgeLate.
func (s *session) suspect(lane []*item, err error) {
	v := &s.verdict
	s.f.count(s.f.metrics.Unclassified, lane[0].claimed)
	for _, it := range lane {
		it.done = true
	}
	v.suspects = append(v.suspects, suspicion{lane: lane, err: err, since: time.Now()})
	seq := lane[0].claimed.Lease.Seq
	if v.untried = !v.tried[seq]; v.tried == nil || len(v.tried) >= maxCuts {
		v.tried = map[int64]bool{}
	}
	v.tried[seq] = true
	v.fails++
	switch {
	case v.down:
		s.releaseSuspects()
	case v.fails >= probes:
		s.goDown(err)
	}
}

// maxCuts limits the number of failed rows that a session tracks. Without a limit, the entries of
// rows that other forwarders later publish would accumulate.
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
	v.fails, v.down, v.downs, v.untried, v.tried, v.err = 0, false, 0, false, nil, nil
}

// goDown records a broker outage. Publishing pauses, and the suspects are released without a
// rejection.
func (s *session) goDown(err error) {
	v := &s.verdict
	v.err = fmt.Errorf("outboxstore: the broker is unavailable: %w", err)
	if !v.down {
		v.down = true
		v.downs++
		logBrokerUnavailable.Log(s.f.cfg.Logger, brief(err), watermill.LogFields{"times": v.downs})
		s.again.signal()
	}
	s.releaseSuspects()
}

// judgeSuspects rejects each suspect that was claimed before the latest successful publish, because
// the broker was available at the time.
func (s *session) judgeSuspects() {
	v := &s.verdict
	if s.ending.Err() != nil { // during shutdown, the error may only mean that the publisher was closed
		s.releaseSuspects()
	}
	left := v.suspects[:0]
	for _, suspect := range v.suspects {
		if s.published > suspect.lane[0].before {
			s.reject(suspect.lane, suspect.err)
		} else {
			left = append(left, suspect)
		}
	}
	v.suspects = left
}

// releaseSuspects releases the suspects without counting a rejection. Each gets a backoff delay, so
// that other rows are tried first.
func (s *session) releaseSuspects() {
	cfg := s.f.cfg
	for _, suspect := range s.verdict.suspects {
		delay := grow(min(time.Second, cfg.MaxPause), cfg.MaxPause, suspect.lane[0].claimed.Attempt-1)
		s.release(suspect.lane, delay)
	}
	s.verdict.suspects = nil
}

// judge rejects or releases every suspect. It is called when no other row is left to try.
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

// judgeLate rejects or releases all suspects if any has been undecided for longer than
// PublishTimeout. That happens when the publish call of another row is stuck.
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
