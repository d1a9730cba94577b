package inboxstore

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// sharedWait limits how long a shared transaction waits for another delivery of one of its
// messages. It is short because the wait delays all of the messages. In separate transactions, only
// the contended message waits.
const sharedWait = time.Second

// TryBeginShared is like [Store.TryBeginBatch] for a shared transaction, in which the handlers of
// the messages run one after another.
//
// All inbox rows are inserted before the first handler runs. If a handler committed the
// transaction, the remaining messages would wrongly count as processed. To prevent this, the
// database rejects any commit and rolls back until end is called.
//
// If the dialect does not support this guard, TryBeginShared writes nothing and returns
// [errors.ErrUnsupported].
func (s *Store) TryBeginShared(ctx context.Context, keys []inbox.Key) (outcomes []inbox.Outcome, end func(context.Context) error, err error) {
	if err := s.Validate(); err != nil {
		return nil, nil, err
	}
	if !s.has("guard") || !s.has("unguard") { // guard without unguard would fail every commit
		return nil, nil, errors.ErrUnsupported
	}
	if outcomes, err = apart(ctx, s, keys, s.fence, s.beginWithin(min(s.lockWait, sharedWait))); err == nil {
		_, err = s.exec(ctx, "guard")
	}
	return outcomes, func(ctx context.Context) error {
		_, err := s.exec(ctx, "unguard")
		return err
	}, err
}
