//go:build extended

package paths_test

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// A copy has the ID of "a". A twin has only its idempotency key.
var duplicateScenarios = []scenario{
	{
		name: "A1 A2 duplicates of a processed message",
		then: func(c *cell) {
			c.resend()
			sameKey := withMetadata(c.payment("A"), "key", "key-a")
			c.send(withMetadata(sameKey, "tenant", "other"))
		},
		want: outcome{runs: "a A", effects: "a A", events: "a A", states: "a processed, A processed"},
	},
	{
		name: "A1 MessageID",
		given: func(c *cell) {
			c.subscriber.MessageID = idOf
			c.subscriber.IdempotencyKey = nil
			c.broker.newUUIDs = true
		},
		handler: []action{fail, decline},
		then: func(c *cell) {
			c.retry()
			c.replay()
			c.sendBothWays(c.a)
		},
		want: once(outcome{runs: "a a a", hooks: "a"}),
	},
	{
		name: "A11 key becomes invalid",
		given: func(c *cell) {
			valid := c.subscriber.IdempotencyKey
			c.subscriber.IdempotencyKey = func(msg *message.Message) (string, string) {
				if idOf(msg) == "a" && c.keyInvalid.Load() {
					return tenant, "\x00"
				}
				return valid(msg)
			}
		},
		waiting: func(c *cell) { c.keyInvalid.Store(true) },
		then: func(c *cell) {
			c.seeStates()
			c.keyInvalid.Store(false)
			c.settleAfter(c.inbox.ReplayAllDead(c.t.Context(), inboxstore.DeadFilter{IncludeCompensated: true}))
			c.resend()
		},
		want: once(outcome{runs: "a", hooks: "a", seen: "a dead"}),
	},
	{
		name:  "B11 copy of a waiting message",
		needs: storedMessage,
		waiting: func(c *cell) {
			c.providerDown.Store(true) // a copy that runs must not finish the message
			defer c.providerDown.Store(false)
			c.sendBothWays(c.a)
		},
		want: once(outcome{runs: "a"}),
	},
	{
		name:    "A2 twin of a waiting message",
		needs:   storedMessage,
		given:   ordered,
		waiting: func(c *cell) { c.send(c.twin()) },
		want:    once(outcome{runs: "a"}),
	},
	{
		name:    "A2 twin of a waiting message that is declined",
		needs:   storedMessage,
		given:   ordered,
		handler: []action{decline},
		waiting: func(c *cell) { c.send(c.twin()) },
		want:    refunded(outcome{runs: "a"}),
	},
	{
		name:    "A6 duplicates of a running message",
		handler: []action{stallThen(succeed)},
		running: func(c *cell) {
			c.meanwhile(func() {
				c.broker.publish(c.a, c.twin())
				c.accept(c.a)
				c.accept(c.twin())
			})
		},
		want: once(outcome{runs: "a"}),
	},
	{
		name:    "A6 accepted twin of a running message that fails",
		handler: []action{stallThen(fail)},
		running: func(c *cell) { c.meanwhile(func() { c.accept(withMetadata(c.twin(), "account", otherAccount)) }) },
		then:    (*cell).retry,
		want:    outcome{runs: "a twin", effects: "twin", events: "twin", states: "twin processed"},
	},
	{
		name:    "B6 failing copies of a retrying message",
		handler: []action{fail},
		then: func(c *cell) {
			c.sendFailing(c.a, c.a, c.a)
			c.seeStates()
			c.retry()
		},
		want: once(outcome{runs: "a a", seen: "a retrying(1)"}),
	},
	{
		name:    "B11 copy of a retrying message",
		handler: []action{fail},
		then: func(c *cell) {
			c.send(c.a)
			c.seeStates()
			c.retry()
		},
		want: once(outcome{runs: "a a", seen: "a processed"}),
	},
	{
		name:    "A2 B14 twin of a retrying message",
		handler: []action{fail, decline},
		then: func(c *cell) {
			c.send(withMetadata(c.twin(), "account", otherAccount))
			c.retry()
		},
		want: outcome{runs: "a twin", effects: "twin", events: "twin", states: "twin processed"},
	},
	{
		name:    "A4 B7 copy of a dead message",
		given:   withoutHook,
		handler: []action{decline},
		then: func(c *cell) {
			c.send(c.a)
			c.seeStates()
			c.replayAll()
		},
		want: once(outcome{runs: "a a", seen: "a processed"}),
	},
	{
		name:    "A2 B7 twin of a dead message",
		given:   withoutHook,
		handler: []action{decline},
		then: func(c *cell) {
			c.send(c.twin())
			c.replayAll()
		},
		want: outcome{
			runs:    "a twin",
			effects: "twin",
			events:  "twin",
			states:  "a dead, twin processed",
		},
	},
	{
		name:    "B14 declined duplicates of a discarded message",
		handler: []action{decline, decline},
		then: func(c *cell) {
			c.script("twin", decline)
			for _, duplicate := range []*message.Message{c.a, c.twin()} {
				c.discard()
				c.send(duplicate)
			}
		},
		want: refunded(outcome{runs: "a a twin", states: "twin dead"}),
	},
}
