package middleware

import (
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// defaultHold is less than what most transports wait for an answer, before they deliver a message again.
const defaultHold = 20 * time.Second

// pauses are those of the messages that are held in their place, over several deliveries of each if need be. After a restart a message is
// tried at once.
type pauses struct {
	mu  sync.Mutex
	end map[inbox.Key]pauseEnd
}

type pauseEnd struct {
	time.Time
	inPlace bool // the message cannot move to the inbox
}

func (p *pauses) begin(key inbox.Key, wait time.Duration, inPlace bool) {
	const most = 10_000
	p.mu.Lock()
	defer p.mu.Unlock()
	for other, end := range p.end {
		if len(p.end) >= most || time.Now().After(end.Add(time.Hour)) {
			delete(p.end, other)
		}
	}
	if p.end == nil {
		p.end = map[inbox.Key]pauseEnd{}
	}
	p.end[plain(key)] = pauseEnd{time.Now().Add(wait), inPlace}
}

// left is how long the message of the key has to wait yet.
func (p *pauses) left(key inbox.Key) (left time.Duration, inPlace bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.end) == 0 {
		return 0, false
	}
	end, waits := p.end[plain(key)]
	left = time.Until(end.Time)
	if waits && left <= 0 {
		delete(p.end, plain(key))
	}
	return max(0, left), end.inPlace
}

func (p *pauses) over(key inbox.Key) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.end, plain(key))
}

// plain is a key under which the message of every delivery is found.
func plain(key inbox.Key) inbox.Key {
	return inbox.Key{Consumer: key.Consumer, MessageID: key.MessageID}
}

// held is what has become of a delivery that was held in its place.
type held int

const (
	heldLong    held = iota // as long as possible: the rest of the pause is that of the next delivery
	heldDue                 // the pause is over
	heldCrowded             // others wait for it
)

// resume waits for the rest of a pause that an earlier delivery has begun, and reports whether the message may be tried.
func (t *turn) resume() bool {
	left, inPlace := t.pauses.left(t.record.key)
	if inPlace {
		t.policy.Crowded = nil
	}
	return left <= 0 || t.hold(left) != heldLong
}

// hold holds a delivery in its place for a pause, at most until the broker would lose its patience.
func (t *turn) hold(pause time.Duration) held {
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
