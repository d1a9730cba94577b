package middleware

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/bounded"
)

// defaultHold is the default for RetryPolicy.Hold. It is below the ack timeout of most brokers.
const defaultHold = 20 * time.Second

// pauses tracks the backoff of failed messages that remain unacked in the broker instead of moving
// to the retry queue. A long backoff can span several redeliveries. The state is in memory, so
// after a restart the messages are retried immediately.
type pauses struct {
	ends bounded.Map[inbox.Key, pauseEnd]
}

const maxBackoffs = 10_000

type pauseEnd struct {
	time.Time
	inPlace bool // the message cannot move to the retry queue
}

func (p *pauses) begin(key inbox.Key, wait time.Duration, inPlace bool) {
	p.ends.Set(plain(key), pauseEnd{time.Now().Add(wait), inPlace})
}

// left returns the remaining backoff of a message. inPlace is true if the message must wait
// unacked, because it cannot be moved to the retry queue.
func (p *pauses) left(key inbox.Key) (left time.Duration, inPlace bool) {
	end, found := p.ends.Get(plain(key))
	if !found {
		return 0, false
	}
	if left = time.Until(end.Time); left <= 0 {
		p.ends.CompareAndDelete(plain(key), end)
	}
	return max(0, left), end.inPlace
}

func (p *pauses) over(key inbox.Key) { p.ends.Delete(plain(key)) }

// plain reduces a key to the consumer and message ID, which are the same in every delivery.
func plain(key inbox.Key) inbox.Key {
	return inbox.Key{Consumer: key.Consumer, MessageID: key.MessageID}
}

// held is the reason why a delivery stopped waiting for its backoff.
type held int

const (
	heldLong    held = iota // the hold ended early; the next delivery waits out the rest
	heldDue                 // the backoff has elapsed
	heldCrowded             // other deliveries are waiting for this delivery
)

// resume waits out the backoff that an earlier delivery started, and reports whether the handler
// may run.
func (t *turn) resume() bool {
	left, inPlace := t.pauses.left(t.record.Key)
	if inPlace {
		t.policy.Crowded = nil
	}
	return left <= 0 || t.hold(left) != heldLong
}

// hold waits for pause with the delivery unacked, and returns why the wait ended. It returns by
// t.holdUntil at the latest, so that the broker's ack timeout does not expire.
func (t *turn) hold(pause time.Duration) held {
	if step := testStep(t.ctx); step != nil {
		return t.holdInTest(step, pause)
	}
	timer := time.NewTimer(min(pause, time.Until(t.holdUntil)))
	defer timer.Stop()
	select {
	case <-timer.C:
		if time.Now().Before(t.holdUntil) {
			return heldDue
		}
	case <-t.ctx.Done():
	case <-t.policy.Ending:
	case <-t.policy.Crowded:
		return heldCrowded
	}
	return heldLong
}
