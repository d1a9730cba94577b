package middleware

import (
	"context"
	"hash/maphash"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/timeutil"
)

// copyTurns lets concurrent deliveries of the same message, called copies, run one at a time under CountBeforeStart.
//
// That setting counts a failure before the handler runs, and removes it after a success. Without turns, each copy would
// add such a count and then wait for the inbox row that the first copy has locked. The sum could exceed the limit of
// attempts, which looks like a series of crashes and can make the message dead. A copy therefore waits here for its
// turn, before it is counted.
type copyTurns struct {
	taken sync.Map // by turnKey; each value is a channel that is closed at the end of the turn
}

// turnKey identifies the copies of one message, by its key and a hash of its payload.
type turnKey struct {
	message inbox.Key
	payload uint64 // different messages can arrive with the same ID
}

var turnSeed = maphash.MakeSeed()

// take waits until no other copy of the message of h is running, and then takes the turn. The caller must call leave
// when its delivery ends. ok is false if the delivery is canceled, is ending, or reaches h.until first, which is the
// limit for staying unacked.
func (t *copyTurns) take(h *holder) (leave func(), ok bool) {
	key := turnKey{
		message: messageKey(h.record.Key),
		payload: maphash.Bytes(turnSeed, h.record.Delivery.Original.Payload),
	}
	done := make(chan struct{})

	for {
		other, busy := t.taken.LoadOrStore(key, done)
		if !busy {
			break
		}

		// Sleep returns false if the other copy's turn ends. All waiting copies then compete for the next turn.
		reachedHoldLimit := timeutil.Sleep(h.ctx, time.Until(h.until), other.(chan struct{}), h.policy.Ending)
		if reachedHoldLimit || h.ctx.Err() != nil || h.isEnding() {
			return nil, false
		}
	}

	end := sync.OnceFunc(func() {
		t.taken.Delete(key)
		close(done)
	})

	// A cancellation also ends the turn, so that a handler that ignores its context does not block its redelivery.
	stop := context.AfterFunc(h.ctx, end)

	return func() {
		stop()
		end()
	}, true
}
