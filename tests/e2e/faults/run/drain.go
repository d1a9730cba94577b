package main

import (
	"context"
	"fmt"
	"syscall"
	"time"
)

// patience is the time without progress after which missing messages count as lost. It allows for a busy machine.
const patience = 3 * time.Minute

// work counts the pending messages and the committed effects.
type work struct {
	outbox, inbox, queues int
	effects               int
}

func (w work) nothingLeft() bool { return w.outbox+w.inbox+w.queues == 0 }

func (s *site) work(ctx context.Context) (w work, err error) {
	err = s.db.QueryRowContext(ctx, `SELECT
		(SELECT count(*) FROM outbox_messages WHERE state IN ('pending', 'leased')),
		(SELECT count(*) FROM inbox_stored WHERE state IN ('accepted', 'leased')),
		(SELECT count(*) FROM effects)`).Scan(&w.outbox, &w.inbox, &w.effects)
	if err == nil {
		w.queues, err = s.waiting(ctx)
	}
	return w, err
}

// drain waits until all messages are processed, and reports a violation if progress stops. Unacknowledged deliveries
// are invisible while a process holds them, so drain stops the processes and checks for requeued messages.
func (s *site) drain(ctx context.Context, roles ...string) ([]violation, error) {
	last := work{}
	moved := time.Now()
	for {
		if err := s.settle(ctx, &last, &moved); err != nil {
			return nil, err
		}

		if time.Since(moved) > patience {
			for _, m := range s.members {
				m.signal(syscall.SIGQUIT) // dumps the goroutine stacks
			}
			return []violation{{what: "not drained", details: fmt.Sprintf("%+v", last)}}, nil
		}

		if err := s.finish(ctx, roles...); err != nil {
			return nil, err
		}

		if left, err := s.work(ctx); err != nil || left.nothingLeft() {
			return nil, err
		}

		s.start(roles...)
	}
}

// settle waits until no work is left and the history has stopped growing, or until progress has stalled for patience.
func (s *site) settle(ctx context.Context, last *work, moved *time.Time) error {
	const still = time.Second
	size := int64(0)
	since := time.Now()
	for {
		pause(ctx, 100*time.Millisecond)
		if last.outbox+last.inbox+last.queues > 1000 { // frequent counts of large tables would slow the drain
			pause(ctx, 2*time.Second)
		}

		now, err := s.work(ctx)
		if err != nil {
			return err
		}

		if now != *last {
			*last = now
			*moved = time.Now()
		}

		if now := s.history.size(); now != size {
			size = now
			since = time.Now()
		}

		if (now.nothingLeft() && time.Since(since) > still) || time.Since(*moved) > patience {
			return nil
		}
	}
}
