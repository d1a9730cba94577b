//go:build extended

package paths_test

import (
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// On a GoChannel, a handler gets the inbox and the outbox only if its setup depends on them. Each scenario has
// such a dependency, and no EnableInbox or EnableOutbox.
var goChannelScenarios = []scenario{
	onGoChannel("A13 GoChannel with an IdempotencyKey", func(c *cell, plain router.SubscriberConfig) {
		plain.IdempotencyKey = c.subscriber.IdempotencyKey
		c.subscriber = plain
	}),
	onGoChannel("A13 GoChannel with MessageID", func(c *cell, plain router.SubscriberConfig) {
		plain.MessageID = idOf
		c.subscriber = plain
	}),
	onGoChannel("A13 GoChannel with OnDead", func(c *cell, plain router.SubscriberConfig) {
		plain.OnDead = c.refund
		c.subscriber = plain
	}),
	onGoChannel("A13 GoChannel that the forwarder publishes to", func(c *cell, plain router.SubscriberConfig) {
		c.config.Routes = []router.Route{{Topics: []string{topic}, Publisher: c.broker}}
		c.subscriber = plain
	}),
	{
		name: "C5 forwarded message outlasts its GoChannel",
		given: func(c *cell) {
			c.broker.inProcess = true
			c.config.Routes = []router.Route{{Topics: []string{topic}, Publisher: c.broker}}
		},
		then: forwardAcrossRestart,
		want: outcome{runs: "a b", effects: "a b", events: "a b", states: "a processed, b processed", seen: "leased; pending"},
	},
}

// forwardAcrossRestart forwards "b", and restarts the replica while that message is still in the channel.
func forwardAcrossRestart(c *cell) {
	state := func() string { return c.query("SELECT state FROM outbox_messages WHERE topic = '" + topic + "'")[0] }

	c.broker.newest.Store(&subscription{ctx: c.broker.ctx, replaced: make(chan struct{})}) // receives nothing
	_, err := c.outbox.AppendOwn(c.t.Context(), outboxstore.Envelope{Topic: topic, Message: c.payment("b")})
	require.NoError(c.t, err)

	testutil.Eventually(c.t, "the publish", func() bool { return c.broker.unacked.Load() > 0 })
	time.Sleep(moment) // the channel is slow
	c.see("%s", state())

	c.stopAll()
	c.see("%s", state())

	c.start()
	testutil.EventuallyEqual(c.t, "the row's completion", "forwarded", state, testutil.Every(queryInterval))
}

// onGoChannel returns a scenario in which a message fails once, and is sent again after its success. configure gets the
// subscriber's settings without the IdempotencyKey that cells have by default.
func onGoChannel(name string, configure func(c *cell, plain router.SubscriberConfig)) scenario {
	return scenario{
		name: name,
		given: func(c *cell) {
			c.broker.inProcess = true

			plain := c.subscriber
			plain.IdempotencyKey = nil
			configure(c, plain)
		},
		handler: []action{fail},
		then: func(c *cell) {
			c.retry()
			c.send(c.a)
		},
		want: once(outcome{runs: "a a"}),
	}
}
