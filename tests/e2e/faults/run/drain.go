package main

import (
	"context"
	"fmt"
	"syscall"
	"time"
)

// patience is how long nothing may move, on a busy machine, before what is missing counts as lost.
const patience = 3 * time.Minute

// work is what is left to do, and what is done.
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

// drain waits until everything is done that was begun, or nothing moves any more. What was delivered and
// not acknowledged cannot be seen from outside while processes have it, so they are stopped and what they
// give back is looked at; it is work too. When nothing moves any more, that is a violation.
func (s *site) drain(ctx context.Context, roles ...string) ([]violation, error) {
	last, moved := work{}, time.Now()
	for {
		if err := s.settle(ctx, &last, &moved); err != nil {
			return nil, err
		}
		if time.Since(moved) > patience {
			for _, m := range s.members {
				m.signal(syscall.SIGQUIT) // it prints where it hangs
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

// settle waits until nothing is left to do and nothing has happened for a while, or nothing has moved for
// very long.
func (s *site) settle(ctx context.Context, last *work, moved *time.Time) error {
	const still = time.Second
	size, since := int64(0), time.Now()
	for {
		pause(ctx, 100*time.Millisecond)
		now, err := s.work(ctx)
		if err != nil {
			return err
		}
		if now != *last {
			*last, *moved = now, time.Now()
		}
		if now := s.history.size(); now != size {
			size, since = now, time.Now()
		}
		if now.nothingLeft() && time.Since(since) > still || time.Since(*moved) > patience {
			return nil
		}
	}
}
