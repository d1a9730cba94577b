package inboxstore

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// sharedWait is the lock timeout for inserting the inbox rows of a transaction that several
// messages share. The insert waits if a concurrent transaction is handling one of those messages.
// The timeout is short because that wait delays all of them, whereas with a transaction per message
// it would delay only one.
const sharedWait = time.Second

// TryBeginShared is like [Store.TryBeginBatch] for a shared transaction, in which the handlers of
// the messages run one after another.
//
// All inbox rows are inserted before the first handler runs. If a handler committed the
// transaction, the remaining messages would wrongly count as processed. To prevent this, any commit
// fails and rolls the transaction back until the returned end function is called. Call end after
// the last handler, before committing.
//
// If the dialect cannot block commits in this way, TryBeginShared writes nothing and returns
// [errors.ErrUnsupported].
func (s *Store) TryBeginShared(ctx context.Context, keys []inbox.Key) (outcomes []inbox.Outcome, end func(context.Context) error, err error) {
	if err := s.Validate(); err != nil {
		return nil, nil, err
	}
	if !s.has("guard") || !s.has("unguard") { // guard without unguard would fail every commit
		return nil, nil, errors.ErrUnsupported
	}
	opts, _ := delivery.StoreOptionsIn[delivery.BeginOptions](ctx)
	if outcomes, err = apart(ctx, s, keys, s.fence, s.beginWithin(min(s.lockWait, sharedWait), opts)); err == nil {
		_, err = s.exec(ctx, "guard")
	}
	return outcomes, func(ctx context.Context) error {
		_, err := s.exec(ctx, "unguard")
		return err
	}, err
}
