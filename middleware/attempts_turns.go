package middleware

import (
	"context"
	"hash/maphash"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/timeutil"
)

// copyTurns lets the copies of a message run one at a time under CountBeforeStart. A copy that waited for the inbox row
// instead would already be counted, and the other copies would take that count for a crash.
type copyTurns struct {
	taken sync.Map // by turnKey; each value is a channel that is closed at the end of the turn
}

type turnKey struct {
	message inbox.Key
	payload uint64 // different messages can arrive with the same ID
}

var turnSeed = maphash.MakeSeed()

// take waits until no other copy of the message of h is running. The caller must call leave when its delivery ends.
// ok is false if the delivery cannot be held that long.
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
