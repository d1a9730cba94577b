//go:build extended

package paths_test

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
	builtin "github.com/ThreeDotsLabs/watermill/message/router/middleware"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/router"
)

var deadScenarios = []scenario{
	{
		name: "B7 B14 declined again after a replay",
		given: func(c *cell) {
			c.config.OnDead = func(ctx context.Context, d inbox.Dead) error {
				attempts := d.Attempts - c.path.attempts
				c.see("%s %s %s %s %d: %s", d.Consumer, d.Topic, d.Tenant, d.IdempotencyKey, attempts, d.Error)
				return c.refund(ctx, d)
			}
		},
		handler: []action{decline, fail, fail, decline},
		then: func(c *cell) {
			c.replay()
			c.retry()
			c.retry()
		},
		want: refunded(outcome{
			runs: "a a a a",
			seen: "billing payments acme key-a 1: the card is declined",
		}),
	},
	{
		name:    "B14 hook fails",
		given:   func(c *cell) { c.hookDown.Store(true) },
		handler: []action{decline, decline},
		then: func(c *cell) {
			c.seeStates()
			c.hookDown.Store(false)
			c.retry()
		},
		want: refunded(outcome{runs: "a a", seen: "a retrying(1)"}),
	},
	{
		name:    "B7 discard",
		handler: []action{decline},
		then: func(c *cell) {
			c.settleAfter(c.inbox.DiscardDead(c.t.Context(), c.stored("a").Seq))
			c.see("[%s]", c.states())
			c.send(c.a)
		},
		want: once(outcome{runs: "a a", hooks: "a", seen: "[]"}),
	},
	{
		name:    "B10 edit of the key",
		handler: []action{decline, seePayload},
		then: func(c *cell) {
			edit := inbox.Edit{
				Payload:  []byte("90"),
				Metadata: withMetadata(c.payment("a"), "key", "key-b").Metadata,
				By:       "operator",
			}
			c.settleAfter(c.inbox.EditDead(c.t.Context(), c.stored("a").Seq, edit))
			c.send(c.a, c.payment("b")) // the original's key differs from the edited one, which makes it a conflict
		},
		want: once(outcome{runs: "a a", hooks: "a", states: "a processed, a edited, a dead", seen: "90"}),
	},
	{
		name:    "B6 dead-letter topic and requeue",
		given:   deadLetterTopic,
		handler: []action{fail},
		then: func(c *cell) {
			for _, letter := range c.letters.Messages() {
				c.see("%s from %s [%s]", letter.Payload, letter.Metadata.Get(builtin.PoisonedTopicKey), c.states())
				c.send(letter)
			}
		},
		want: once(outcome{runs: "a a", letters: "a", seen: "100 from payments []"}),
	},
	{
		name: "B6 dead-letter topic is unavailable",
		given: func(c *cell) {
			deadLetterTopic(c)
			c.topicDown.Store(true)
		},
		handler: []action{fail},
		then: func(c *cell) {
			c.seeStates()
			c.retry()
			c.send(c.a)
		},
		want: once(outcome{runs: "a a", seen: "a retrying(1)"}),
	},
}

func seePayload(c *call) error {
	c.see("%s", c.msg.Payload)
	return nil
}

// deadLetterTopic sends failed messages to a topic instead of storing them.
func deadLetterTopic(c *cell) {
	c.config.DeadLetter = router.DeadLetter{Topic: "dead", Publisher: &c.letters}
	c.config.AcceptWarnings = append(c.config.AcceptWarnings, "dead_hook_skipped")
	c.letters.Before = func(*message.Message) error {
		if c.providerDown.Load() || c.topicDown.Load() {
			return errUnavailable
		}
		return nil
	}
}
