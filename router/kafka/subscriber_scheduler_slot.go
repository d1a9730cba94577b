package kafka

import (
	"context"
	"slices"
)

// slot implements [modapi.Slot] for one delivery of a record.
type slot struct {
	*scheduler
	record  *record
	held    bool
	granted chan struct{} // see Resume

	delivered deliveredMessage // not used by the scheduler
}

// Yield implements [modapi.Slot].
func (l *slot) Yield() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.release()
}

// Resume implements [modapi.Slot].
func (l *slot) Resume(ctx context.Context) bool {
	select {
	case <-l.request():
		return true
	case <-l.record.partition.stopped:
	case <-ctx.Done():
	}
	return false
}

// request asks for the slot again after Yield. The returned channel is closed when the delivery may continue.
func (l *slot) request() (granted <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if slices.Contains(l.resuming, l) { // the parts of a split message share their slot
		return l.granted
	}

	l.granted = make(chan struct{})

	deliveryEnded := l.record.slot != l
	if l.held || deliveryEnded {
		close(l.granted)
		return l.granted
	}

	if !l.record.partition.isStopped() {
		l.resuming = append(l.resuming, l)
		l.grant()
	}

	return l.granted
}

// Stall implements [modapi.Slot].
func (l *slot) Stall() bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	p := l.record.partition
	deliveryEnded := l.record.slot != l
	if p.stalledBy != nil || deliveryEnded || p.isStopped() {
		return false
	}

	p.stalledBy = l
	l.release()
	return true
}

func (l *slot) take() {
	l.held = true
	l.running++
	l.record.partition.running++
}

func (l *slot) release() {
	if !l.held {
		return
	}

	l.held = false
	l.running--

	p := l.record.partition
	p.running--
	if p.running == 0 && p.isStopped() {
		close(p.idle)
	}

	l.grant()
	l.signalStartable()
}

// grant gives a free slot to the delivery that has waited longest to resume, if any.
func (s *scheduler) grant() {
	if len(s.resuming) == 0 || s.running >= s.inFlight {
		return
	}

	first := s.resuming[0]
	first.take()
	close(first.granted)
	s.resuming = slices.Delete(s.resuming, 0, 1)
}
