package outboxstore

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/notify"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// wake is a notification channel that buffers at most one signal.
type wake chan struct{}

func newWake() wake { return make(wake, 1) }

func (w wake) signal() {
	select {
	case w <- struct{}{}:
	default: // a signal is already buffered
	}
}

// afterCommit calls rewind and wakes the forwarders after the transaction of ctx commits.
//
// A joined transaction has no commit hook, so rewind is never called. Forwarders then find the rows
// through repeated notifications, or by polling.
func (s *Store) afterCommit(ctx context.Context, rewind func()) error {
	err := s.work.AfterEnd(ctx, func(committed bool) {
		if committed {
			rewind()
			s.wake.signal()
			notify.Of(s.work).AnnounceUnlessLocal(ctx, s.queueName(), s.wake)
		}
	})
	if errors.Is(err, uow.ErrJoined) {
		notify.Of(s.work).AnnounceUncommitted(ctx, s.queueName())
		return nil
	}
	return err
}

// wakeEverywhere wakes the forwarders in this process and in others. Call it after an operator's
// change has committed.
func (s *Store) wakeEverywhere(ctx context.Context) {
	s.WakeUp()
	notify.Of(s.work).AnnounceUnlessLocal(ctx, s.queueName(), s.wake)
}

func (s *Store) queueName() string {
	if s.queue == nil {
		return notify.Outbox
	}
	return *s.queue
}
