package attempts

import (
	"context"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// messageLocks lets concurrent deliveries of the same message, called copies, run one at a time under CountBeforeStart.
//
// That setting counts a failure before the handler runs, and removes it after a success. Without these locks, each copy
// would add such a count and then wait for the inbox row that the first copy has locked. The sum could exceed the limit
// of attempts, which looks like a series of crashes and can make the message dead. A copy therefore waits for this lock
// before it is counted.
type messageLocks struct {
	locked sync.Map // by consumer, ID and digest; each value is a channel that is closed on unlock
}

// lock waits until no other copy of the message of h is running, and then locks the message. The caller must call
// unlock when its delivery ends. ok is false if the delivery is canceled, is ending, or reaches h.holdLimit first.
func (t *messageLocks) lock(h *holder) (unlock func(), ok bool) {
	key := idOnlyKey(h.record.Key)
	key.Digest = h.record.Key.Digest // different messages can arrive with the same ID
	unlocked := make(chan struct{})

	for {
		other, isLocked := t.locked.LoadOrStore(key, unlocked)
		if !isLocked {
			break
		}

		// The wait ends early if the other copy unlocks, or if the delivery is canceled or ending. After an unlock, all
		// waiting copies compete for the lock.
		reachedHoldLimit := timeutil.Sleep(h.ctx, time.Until(h.holdLimit), other.(chan struct{}), h.policy.Ending)
		if reachedHoldLimit || h.ctx.Err() != nil || h.mustStopWaiting() {
			return nil, false
		}
	}

	unlockOnce := sync.OnceFunc(func() {
		t.locked.Delete(key)
		close(unlocked)
	})

	// A cancellation unlocks too, so that a handler that ignores its context does not block its redelivery.
	stop := context.AfterFunc(h.ctx, unlockOnce)

	return func() {
		stop()
		unlockOnce()
	}, true
}
