//go:build extended

package paths_test

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// A path is a way in which a message reaches its handler.
type path struct {
	name      string
	given     func(*cell)
	enter     func(*cell, ...*message.Message) // starts a replica, and leaves the messages waiting
	release   func(*cell, ...*message.Message)
	waits     string      // the name of the waiting message's state
	state     inbox.State // empty if the inbox does not store the message
	attempts  int         // the attempts that the path uses up
	accepts   bool        // producers call Accept
	throttled bool
}

var paths = []path{
	{
		name:    "broker",
		enter:   func(c *cell, _ ...*message.Message) { c.start() },
		release: func(c *cell, messages ...*message.Message) { c.broker.publish(messages...) },
	},
	{
		name: "discarding",
		given: func(c *cell) {
			c.broker.discards = true
			c.config.AcceptWarnings = append(c.config.AcceptWarnings, "subscriber_discards_nacks")
		},
		enter:   func(c *cell, _ ...*message.Message) { c.start() },
		release: func(c *cell, messages ...*message.Message) { c.broker.publish(messages...) },
	},
	{
		name: "retried",
		enter: func(c *cell, messages ...*message.Message) {
			c.start()
			c.sendFailing(messages...)
		},
		release: func(c *cell, messages ...*message.Message) {
			if c.mode.batch { // a process does not batch a message that it has seen fail
				c.stop()
				c.start()
			}
			c.retryNow(message.Messages(messages).IDs()...)
		},
		waits:    "retrying",
		state:    inbox.StateWaiting,
		attempts: 1,
	},
	{
		name:    "paused",
		enter:   sendDuringPause,
		release: resume,
		waits:   "paused",
		state:   inbox.StateWaiting,
	},
	{
		name:  "blocked",
		given: ordered,
		enter: func(c *cell, messages ...*message.Message) {
			c.start()
			for _, msg := range messages {
				c.sendFailing(c.extra("before-"+msg.UUID, msg.Metadata.Get("account")))
			}
			c.send(messages...)
		},
		release: func(c *cell, _ ...*message.Message) { c.retryNow("before-a", "before-"+neighbor) },
		waits:   "blocked",
		state:   inbox.StateWaiting,
	},
	{
		name: "replayed",
		enter: func(c *cell, messages ...*message.Message) {
			c.start()
			c.sendFailing(messages...)
			c.giveUpAll() // runs no hook
			c.pause()
			c.replayAll()
		},
		release: resume,
		waits:   "paused",
		state:   inbox.StateAccepted,
	},
	{
		name:    "accepted",
		enter:   sendDuringPause,
		release: resume,
		waits:   "paused",
		state:   inbox.StateAccepted,
		accepts: true,
	},
	{
		name:      "intake",
		enter:     sendDuringPause,
		release:   resume,
		waits:     "paused",
		state:     inbox.StateAccepted,
		throttled: true,
	},
}

func sendDuringPause(c *cell, messages ...*message.Message) {
	c.pause()
	c.send(messages...)
}

func resume(c *cell, _ ...*message.Message) { c.resume() }

// A mode is a way in which a handler runs.
type mode struct {
	name   string
	config router.SubscriberConfig
	batch  bool
}

var modes = []mode{
	{name: "transactional"},
	{name: "shared", config: router.SubscriberConfig{Batch: 10}},
	{name: "batch", batch: true},
	{name: "leased", config: router.SubscriberConfig{Mode: router.Leased}},
}

func (m mode) leased() bool { return m.config.Mode == router.Leased }
func (m mode) shares() bool { return m.config.Batch > 1 || m.batch }
