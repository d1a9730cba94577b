package outboxstore

import (
	"context"
	"errors"
	"slices"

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

// wakeAfterCommit wakes this store's forwarders after the transaction commits. It also rewinds the
// claim scan to the earliest time in due, the due times of the new rows, so that the next claim
// does not skip a backdated row. updates run before the wake-up.
func (s *Store) wakeAfterCommit(ctx context.Context, envelopes []Envelope, due []int64, updates ...func()) error {
	if len(due) == 0 {
		return nil
	}
	earliest := slices.Min(due)
	updates = append(s.rewindFiltered(envelopes, earliest), updates...)
	return s.afterCommit(ctx, func() {
		s.cursors.Rewind(earliest)
		for _, update := range updates {
			update()
		}
	})
}

// rewindKeys returns a function that makes the next claims find the new rows that have an ordering
// key. Call it after the commit.
func (s *Store) rewindKeys(results []Result) func() {
	isNew := func(r Result) bool { return r.Outcome == Enqueued && r.Envelope.OrderingKey != "" }
	first := slices.IndexFunc(results, isNew) // sequence numbers follow the order of the envelopes
	if first < 0 {
		return func() {}
	}
	seq := results[first].Seq
	return func() { s.cursors.RewindKeys(seq) }
}

// rewindFiltered returns the functions that make filtered claims find the appended envelopes. Call
// them after the commit. earliest is their earliest due time.
func (s *Store) rewindFiltered(envelopes []Envelope, earliest int64) (updates []func()) {
	for _, scan := range s.cursors.Filtered() {
		var keys []string
		unkeyed := false
		for i := range envelopes {
			switch e := &envelopes[i]; {
			case !scan.Selects(e.Topic):
			case e.OrderingKey == "":
				unkeyed = true
			default:
				keys = append(keys, e.OrderingKey)
			}
		}
		if unkeyed {
			updates = append(updates, func() { scan.Rewind(earliest) })
		}
		if len(keys) > 0 {
			updates = append(updates, func() { scan.Enqueue(keys) })
		}
	}
	return updates
}
