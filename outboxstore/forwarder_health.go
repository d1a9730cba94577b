package outboxstore

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/health"
)

func init() {
	health.ForwarderOutage = func(f any) error { return f.(*Forwarder).outageError() }
}

// outageError returns the last publish error during an outage, and otherwise nil.
func (f *Forwarder) outageError() error {
	s := f.failing.Load()
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	oldestCall := time.Now()
	for _, it := range s.held {
		if !it.started.IsZero() && it.started.Before(oldestCall) {
			oldestCall = it.started
		}
	}
	return s.broker.Readiness(oldestCall)
}
