//go:build extended

package paths_test

import (
	"slices"

	"github.com/watermill-inbox/watermill-inbox/router"
)

var orderScenarios = []scenario{
	{
		name:    "B13 successors of a waiting message",
		needs:   storedMessage,
		given:   ordered,
		handler: []action{fail},
		waiting: sendSuccessors,
		then:    (*cell).retry,
		want:    inOrder(outcome{runs: "a a b c", effects: "a b c"}),
	},
	{
		name:    "B4 B13 takeover with successors",
		needs:   storedMessage,
		given:   all(ordered, lateStart),
		handler: []action{fail},
		waiting: sendSuccessors,
		running: (*cell).takeOver,
		then:    (*cell).retry,
		want:    inOrder(outcome{runs: "a a b c", effects: "a b c"}),
	},
	{
		name:    "A20 B13 shutdown with successors",
		needs:   storedMessage,
		given:   all(ordered, quickShutdown),
		handler: []action{stallUnlessCanceled},
		waiting: sendSuccessors,
		running: interrupt,
		want:    inOrder(outcome{runs: "a a b c", effects: "a b c"}),
	},
	{
		name:    "B11 B13 retry blocks only its key",
		given:   ordered,
		handler: []action{fail},
		then: func(c *cell) {
			sendSuccessors(c)
			c.send(withMetadata(c.payment("d"), "account", otherAccount))
			c.seeStates()
			c.send(c.a)
			c.retry()
		},
		want: inOrder(outcome{
			runs:    "a d a b c",
			effects: "d a b c",
			states:  "a processed, b processed, c processed, d processed",
			seen:    "a retrying(1), b blocked, c blocked, d processed",
		}),
	},
	{
		name:    "B7 B13 replay follows its successors",
		given:   ordered,
		handler: []action{fail, decline},
		then: func(c *cell) {
			c.script("b", fail)
			sendSuccessors(c)
			c.retry()
			c.replay()
			c.retryNow("b")
		},
		want: inOrder(outcome{runs: "a a b b c a", effects: "b c a", hooks: "a"}),
	},
	{
		name:    "B7 giving up unblocks the key",
		given:   ordered,
		handler: []action{fail},
		then: func(c *cell) {
			sendSuccessors(c)
			c.giveUp()
		},
		want: inOrder(outcome{runs: "a b c", effects: "b c", states: "a dead, b processed, c processed"}),
	},
	{
		name:    "F3 canceling unblocks the key",
		given:   ordered,
		handler: []action{fail},
		then: func(c *cell) {
			sendSuccessors(c)
			c.cancel()
		},
		want: inOrder(outcome{
			runs:    "a b c",
			effects: "b c",
			states:  "a canceled, b processed, c processed",
			seen:    "in time: true",
		}),
	},
	{
		name:  "B6 B13 nack blocks the key",
		given: all(ordered, nackBackoff),
		handler: []action{func(c *call) error {
			c.msg.Nack()
			return errUnavailable
		}},
		then: func(c *cell) {
			sendSuccessors(c)
			c.retry()
		},
		want: inOrder(outcome{runs: "a a b c", effects: "a b c"}),
	},
	{
		name:    "C7 output inherits the order",
		given:   ordered,
		handler: []action{fail},
		then:    all(sendSuccessors, (*cell).retry, sendToBothAccounts, seeOutputKeys),
		want: inOrder(outcome{
			runs:    "a a b c d e",
			effects: "a b c d e",
			states:  "a processed, b processed, c processed, d processed, e processed",
			seen:    "published: [0 0 0 0 1]; returned: [2 2 2 2 3]",
		}),
	},
	{
		name: "C7 output with Ordered off",
		given: all(ordered, func(c *cell) {
			c.subscriber.Ordered = router.Off
			c.mode.config.Ordered = router.Off // for the throttled handler
		}),
		then: seeOutputKeys,
		want: once(outcome{runs: "a", seen: "published: []; returned: []"}),
	},
}

// sendToBothAccounts sends "d" with the ordering key of "a", and then "e" with another.
func sendToBothAccounts(c *cell) {
	c.send(c.payment("d"), withMetadata(c.payment("e"), "account", otherAccount))
}

// seeOutputKeys observes the ordering keys of the story's events. It numbers the keys in the order of their first use.
func seeOutputKeys(c *cell) {
	var known []string
	for _, topic := range []string{published, returned} {
		keyed := " FROM outbox_messages WHERE ordering_key IS NOT NULL AND topic = '" + topic + "' ORDER BY seq"
		ids := c.query("SELECT payload" + keyed)

		var numbers []int
		for i, key := range c.query("SELECT ordering_key" + keyed) {
			if slices.Contains(c.extras, ids[i]) {
				continue
			}

			if !slices.Contains(known, key) {
				known = append(known, key)
			}
			numbers = append(numbers, slices.Index(known, key))
		}

		c.see("%s: %v", topic, numbers)
	}
}

// sendSuccessors sends two messages with the ordering key of "a": "b" through the broker, and then "c" through Accept.
func sendSuccessors(c *cell) {
	c.broker.publish(c.payment("b"))
	c.settle()
	c.accept(c.payment("c"))
	c.settle()
}

// inOrder completes the outcome of a story in which "a" and its successors are processed. The events have the order
// of the effects.
func inOrder(details outcome) outcome {
	return outcome{events: details.effects, states: "a processed, b processed, c processed"}.but(details)
}
