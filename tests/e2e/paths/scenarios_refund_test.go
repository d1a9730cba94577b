//go:build extended

package paths_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	builtin "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// A message is compensated if its dead hook has committed and its dead letter still exists.
var refundScenarios = []scenario{
	{
		name:    "B14 duplicates of a compensated message",
		handler: []action{decline},
		then: func(c *cell) {
			seq := c.stored("a").Seq
			c.resend()
			require.Equal(c.t, seq, c.stored("a").Seq, "the dead letter is unchanged")
		},
		want: refunded(outcome{runs: "a"}),
	},
	{
		name:    "B14 log of a compensated message's duplicate",
		handler: []action{decline},
		then: func(c *cell) {
			c.broker.publish(c.a)
			c.settle()

			seq := fmt.Sprintf("seq=%d", c.stored("a").Seq)
			c.see("%d", c.log.Count("info", "event=duplicate_of_dead_skipped", seq))
		},
		want: refunded(outcome{runs: "a", seen: "1"}),
	},
	{
		name:    "B14 middlewares see no success for a compensated message's duplicate",
		handler: []action{decline},
		then: func(c *cell) {
			var successes atomic.Int32
			c.around = append(c.around, func(next message.HandlerFunc) message.HandlerFunc {
				return func(msg *message.Message) ([]*message.Message, error) {
					produced, err := next(msg)
					if err == nil {
						successes.Add(1)
					}
					return produced, err
				}
			})

			c.resend()
			c.see("%d successes", successes.Load())
		},
		want: refunded(outcome{runs: "a", seen: "0 successes"}),
	},
	{
		name:    "B14 replay after skipped duplicates",
		handler: []action{decline},
		then:    all((*cell).resend, (*cell).replay),
		want:    once(outcome{runs: "a a", hooks: "a"}),
	},
	{
		name:    "B14 resend after skipped duplicates and a discard",
		handler: []action{decline},
		then: func(c *cell) {
			c.resend()
			c.discard()
			c.send(c.a)
		},
		want: once(outcome{runs: "a a", hooks: "a"}),
	},
	{
		name:    "B4 late start after a takeover that was declined without a hook",
		given:   all(lateStart, withoutHook),
		handler: []action{decline},
		running: (*cell).takeOver,
		want:    outcome{runs: "a", states: "a dead"},
	},
	{
		name:    "B14 duplicates during the hook",
		given:   stallInHook,
		handler: []action{decline},
		running: func(c *cell) {
			time.AfterFunc(moment, c.finish) // the duplicates wait for the hook's locks
			c.broker.publish(c.a, c.twin())
			c.accept(c.a)
			c.accept(c.twin())
		},
		want: refunded(outcome{runs: "a"}),
	},
	{
		name:    "B14 copy of a compensated message during a pause",
		handler: []action{decline},
		then: func(c *cell) {
			c.pause()
			c.sendBothWays(c.a)
			c.seeStates()
			c.discard()
			c.resume()
		},
		want: outcome{runs: "a", hooks: "a", seen: "a dead"},
	},
	{
		name:    "B14 copy of a compensated message fails in a middleware",
		handler: []action{decline},
		then: func(c *cell) {
			skipHandler(errUnavailable)(c)
			c.send(c.a)
			c.retry()
		},
		want: refunded(outcome{runs: "a"}),
	},
	{
		name:    "B14 other payload with a compensated ID",
		given:   func(c *cell) { withMetadata(c.a, "key", "") },
		handler: []action{decline, seePayload},
		then: func(c *cell) {
			other := c.a.Copy()
			other.Payload = []byte("90")
			c.publishAndSettle(other, other)
			c.seeStates()

			found := c.find("a")
			require.Len(c.t, found, 2)
			c.settleAfter(c.inbox.ReplayDead(c.t.Context(), max(found[0].Seq, found[1].Seq)))
		},
		want: once(outcome{runs: "a a", hooks: "a", states: "a dead, a processed", seen: observations("a dead, a dead", "90")}),
	},
	{
		name:    "B14 copy of a compensated message after another payload",
		given:   func(c *cell) { withMetadata(c.a, "key", "") },
		handler: []action{decline},
		then: func(c *cell) {
			other := c.a.Copy()
			other.Payload = []byte("90")
			c.publishAndSettle(other)
			c.send(c.a)
		},
		want: outcome{runs: "a", hooks: "a", states: "a dead, a dead"},
	},
	{
		name:    "B14 replay of a compensated message's twin",
		handler: []action{fail},
		then: func(c *cell) {
			c.giveUp() // runs no hook
			c.script("twin", decline)
			c.send(c.twin())
			c.replay()
		},
		want: once(outcome{runs: "a twin a", hooks: "twin", states: "a processed, twin dead"}),
	},
	{
		name:  "A5 B14 leased handler succeeds late",
		needs: noTransaction,
		given: func(c *cell) {
			c.around = always[message.HandlerMiddleware](builtin.Timeout(timeout))
			c.shortTimeouts = true
		},
		handler: always[action](func(c *call) error {
			_ = stallUnlessCanceled(c)
			return nil
		}),
		want: outcome{effects: "a", states: "a dead"},
	},
	{
		name:  "B14 middleware rejects a message before it has provided the key",
		needs: provisionalKey,
		given: all(keyFromMiddleware, skipHandler(middleware.Permanent(errUnavailable))),
		want:  outcome{states: "a dead"},
	},
	{
		name:  "B14 middleware rejects a message after it has provided the key",
		needs: provisionalKey,
		given: all(keyFromMiddleware, rejectAfterDecryption),
		then:  func(c *cell) { c.send(c.twin()) },
		want:  refunded(outcome{}),
	},
}

var provisionalKey = &requirement{
	excludes: scope{paths: "retried, replayed, " + acceptedQueue},
	reason:   "The message has got its final idempotency key on its way to this path.",
}

func withoutHook(c *cell) { c.config.OnDead = nil }

func (c *cell) discard() { c.settleAfter(c.inbox.DiscardDead(c.t.Context(), c.stored("a").Seq)) }

// stallInHook stalls the dead hook before its transaction commits.
func stallInHook(c *cell) {
	c.config.OnDead = func(ctx context.Context, dead inbox.Dead) error {
		_ = c.stall(context.Background())
		return c.refund(ctx, dead)
	}
}

// keyFromMiddleware makes the idempotency key of "a" unavailable until a middleware has decrypted the message.
func keyFromMiddleware(c *cell) {
	plain := c.subscriber.IdempotencyKey
	c.subscriber.IdempotencyKey = func(msg *message.Message) (string, string) {
		if idOf(msg) == "a" && msg.Metadata.Get("decrypted") == "" {
			return "", ""
		}
		return plain(msg)
	}
}

func rejectAfterDecryption(c *cell) {
	c.around = append(c.around, func(message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			msg.Metadata.Set("decrypted", "true")
			return nil, middleware.Permanent(errUnavailable)
		}
	})
}
