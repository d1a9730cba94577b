package outboxstore

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/health"
)

func init() {
	health.ForwarderOutage = func(f any) error { return f.(*Forwarder).outageError() }
}

// outage is a broker outage as the router's readiness check sees it. The forwarder learns of a
// recovery only by publishing, and another process may publish all remaining rows. An outage
// therefore also ends if no publish fails again by the time that a retry is due.
type outage struct {
	err     error // nil if there is no outage
	retryBy time.Time
}

// reportOutage starts or extends the outage. The caller must hold s.mu.
func (s *session) reportOutage(err error) {
	// No backoff exceeds MaxPause. The rest allows for the next poll and the claim.
	s.verdict.outage = outage{err, time.Now().Add(s.f.cfg.MaxPause + s.f.cfg.Poll + time.Second)}
	s.f.failing.Store(s)
}

// outageError returns the last publish error during an outage, and otherwise nil.
func (f *Forwarder) outageError() error {
	s := f.failing.Load()
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.verdict.outage
	if o.err == nil || time.Now().Before(o.retryBy) {
		return o.err
	}
	for _, it := range s.held {
		if !it.started.IsZero() && it.started.Before(o.retryBy) { // a retry has not returned yet
			return o.err
		}
	}
	return nil
}
