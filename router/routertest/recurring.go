package routertest

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// schedule is a recurring message of the router. A tick is one occurrence of it. send appends the ticks that are due
// at now to the outbox, and returns the time of the next tick.
type schedule struct {
	send     func(ctx context.Context, now time.Time) (next time.Time, err error)
	nextTick int64 // the next tick on the harness's clock; 0 at first, so the first sendTicks calls send
}

// AdoptSchedule registers a recurring message. The router calls it instead of starting the schedule's worker, so
// that sendTicks can send the ticks on the harness's clock. It implements testhook.Driver.
func (qs *queues) AdoptSchedule(send func(context.Context, time.Time) (time.Time, error)) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	qs.schedules = append(qs.schedules, &schedule{send: send})
}

func (qs *queues) allSchedules() []*schedule {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return slices.Clone(qs.schedules)
}

// sendTicks appends the recurring messages that are due to the outbox. It reports whether any schedule was due.
//
// If so, it records the next ticks, and syncs the clock with the new outbox rows so that claimDue finds them.
func (h *Harness) sendTicks() (ran bool, err error) {
	for _, s := range h.queues.allSchedules() {
		if s.nextTick > h.clock.now {
			continue
		}

		// A schedule works with calendar times, whereas the harness's clock counts microseconds since
		// clock.databaseStart.
		next, err := s.send(h.ctx, time.UnixMicro(h.clock.databaseStart+h.clock.now))
		if err != nil {
			return ran, fmt.Errorf("cannot append a recurring message: %w", err)
		}

		s.nextTick = next.UnixMicro() - h.clock.databaseStart
		ran = true
	}

	if !ran {
		return false, nil
	}

	return true, h.checkDeliveryLimitAndSync()
}
