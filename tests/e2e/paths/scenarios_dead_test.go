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
		name: "B7 B14 declined again after a replay", handler: []action{decline, fail, fail, decline},
		given: func(c *cell) {
			c.config.OnDead = func(ctx context.Context, d inbox.Dead) error {
				c.see("%s %s %s %s %d: %s", d.Consumer, d.Topic, d.Tenant, d.IdempotencyKey, d.Attempts-c.path.attempts, d.Error)
				return c.refund(ctx, d)
			}
		},
		then: func(c *cell) { c.replay(); c.retry(); c.retry() },
		want: refunded("a a a a", "billing payments acme key-a 1: the card is declined"),
	},
	{
		name: "B14 hook fails", handler: []action{decline, decline},
		given: func(c *cell) { c.hookDown.Store(true) },
		then:  func(c *cell) { c.seeStates(); c.hookDown.Store(false); c.retry() },
		want:  refunded("a a", "a retrying(1)"),
	},
	{
		name: "B7 discard", handler: []action{decline},
		then: func(c *cell) {
			c.done(c.inbox.DiscardDead(c.t.Context(), c.stored("a").Seq))
			c.see("[%s]", c.states())
			c.send(c.a)
		},
		want: once("a a", "[]").but(outcome{hooks: "a"}),
	},
	{
		name: "B10 edit of the key", handler: []action{decline, func(c *call) error { c.see("%s", c.msg.Payload); return nil }},
		then: func(c *cell) {
			edit := inbox.Edit{Payload: []byte("90"), Metadata: with(c.payment("a"), "key", "key-b").Metadata, By: "operator"}
			c.done(c.inbox.EditDead(c.t.Context(), c.stored("a").Seq, edit))
			c.send(c.a, c.payment("b"))
		},
		want: once("a a", "90").but(outcome{hooks: "a", states: "a processed, a edited"}),
	},
	{
		name: "B6 dead-letter topic and requeue", given: deadLetterTopic, handler: []action{fail},
		then: func(c *cell) {
			for _, letter := range c.letters.Messages() {
				c.see("%s from %s [%s]", letter.Payload, letter.Metadata.Get(builtin.PoisonedTopicKey), c.states())
				c.send(letter)
			}
		},
		want: once("a a", "100 from payments []").but(outcome{letters: "a"}),
	},
	{
		name: "B6 dead-letter topic is unavailable", handler: []action{fail},
		given: func(c *cell) { deadLetterTopic(c); c.topicDown.Store(true) },
		then:  func(c *cell) { c.seeStates(); c.retry(); c.send(c.a) },
		want:  once("a a", "a retrying(1)"),
	},
}

func deadLetterTopic(c *cell) {
	c.config.DeadLetter = router.DeadLetter{Topic: "dead", Publisher: &c.letters}
	c.letters.Before = func(*message.Message) error {
		if c.providerDown.Load() || c.topicDown.Load() {
			return errUnavailable
		}
		return nil
	}
}
