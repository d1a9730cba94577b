package middleware

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
)

// This file connects the middlewares to the clock of package routertest.

// testStep returns nil unless package routertest delivers the message.
func testStep(ctx context.Context) testhook.Step { return testhook.In[testhook.Step](ctx) }

// pause returns the policy's backoff. Under routertest, it has no jitter.
func (t *turn) pause(attempts int, cause error) time.Duration {
	p := t.policy
	wait := p.pause(attempts, cause)
	if wait <= 0 || testStep(t.ctx) == nil {
		return wait
	}
	if after := min(RetryAfter(cause), p.Longest); after > 0 {
		return after
	}
	return p.scheduled(attempts)
}

// reportScheduled tells routertest the exact backoff of a stored retry.
func (t *turn) reportScheduled(key inbox.Key, wait time.Duration) {
	if step := testStep(t.ctx); step != nil {
		step.Scheduled(key.Consumer, key.MessageID, wait)
	}
}

// holdInTest is [turn.hold] on the clock of routertest.
func (t *turn) holdInTest(step testhook.Step, pause time.Duration) held {
	if step.Hold(t.ctx, pause, t.policy.Ending) {
		t.pauses.over(t.record.Key) // the backoff has not ended in real time
		return heldDue
	}
	return heldLong
}

// gatherInTest waits until routertest has delivered all messages of the next batch. It returns
// false immediately in production.
func (b *batcher) gatherInTest() bool {
	b.mu.Lock()
	complete := b.complete
	b.mu.Unlock()
	if complete != nil {
		<-complete
	}
	return complete != nil
}
