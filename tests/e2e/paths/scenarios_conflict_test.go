//go:build extended

package paths_test

import (
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// An impostor is a different message with the ID of "a". The payload of "a" is 100.
var conflictScenarios = []scenario{
	{
		name: "A1 impostors of a processed message",
		then: func(c *cell) {
			for range 2 {
				c.publishAndSettle(c.impostor("200"), c.impostor("300"), withMetadata(c.payment("a"), "key", "other"))
				c.stop()
				c.start()
			}

			c.requireConflict(c.impostor("400"))
			c.replayAll()
			c.seeAndDiscardDead()
		},
		want: once(outcome{runs: "a", seen: "dead: [100 200 300]"}),
	},
	{
		name: "A1 A2 other payload with the key of a processed message",
		then: func(c *cell) {
			c.sendBothWays(withMetadata(c.impostor("200"), "key", "key-a"))
			c.seeAndDiscardDead()
		},
		want: once(outcome{runs: "a", seen: "dead: []"}),
	},
	{
		name:  "A1 accepted impostor of a processed message",
		given: func(c *cell) { c.config.AcceptWarnings = append(c.config.AcceptWarnings, "message_id_reused") },
		then: func(c *cell) {
			c.publishAndSettle(c.impostor("200"))
			c.requireConflict(c.impostor("200"))
			c.seeAndDiscardDead()
		},
		want: once(outcome{runs: "a", seen: "dead: []"}),
	},
	{
		name:    "A1 B11 impostor of a retrying message",
		handler: []action{fail},
		then: func(c *cell) {
			c.publishAndSettle(withMetadata(c.impostor("200"), "account", otherAccount))
			c.settleAfter(c.inbox.RetryAllNow(c.t.Context(), inboxstore.DeadFilter{}))
			countDead(c)
			discardAll(c)
		},
		want: once(outcome{runs: "a a", seen: "1 dead"}),
	},
	{
		name:    "A1 B7 impostor of a dead message",
		given:   withoutHook,
		handler: []action{decline},
		then: func(c *cell) {
			c.send(c.impostor("200"))
			c.replayAll()
			c.seeAndDiscardDead()
		},
		want: once(outcome{runs: "a a", seen: "dead: [100]"}),
	},
	{
		name:    "A1 B14 impostor of a compensated message",
		handler: []action{decline},
		then: func(c *cell) {
			c.publishAndSettle(c.impostor("200"))
			c.requireConflict(c.impostor("300"))
			c.seeAndDiscardDead()
		},
		want: outcome{runs: "a", hooks: "a", seen: "dead: [100 200]"},
	},
	{
		name: "A1 F5 impostor of an erased message",
		then: func(c *cell) {
			c.erase()
			c.publishAndSettle(withMetadata(c.impostor("200"), "key", "other"))
			countDead(c)
		},
		want: once(outcome{runs: "a", seen: "0 dead"}),
	},
	{
		name:    "B14 C1 handler's output conflicts",
		needs:   transaction,
		handler: []action{publishConflictingEvents},
		want:    outcome{runs: "a", states: "a dead"},
	},
}

// impostor returns a message that has the ID of "a", another payload, and no idempotency key.
func (c *cell) impostor(payload string) *message.Message {
	msg := withMetadata(c.payment("a"), "key", "")
	msg.Payload = []byte(payload)
	return msg
}

// publishAndSettle sends messages through the broker on every path.
func (c *cell) publishAndSettle(messages ...*message.Message) {
	for _, msg := range messages {
		c.broker.publish(msg)
		c.settle()
	}
}

func (c *cell) requireConflict(msg *message.Message) {
	envelope := outboxstore.Envelope{Topic: topic, Message: msg}
	results, err := c.inbox.AcceptOwn(c.t.Context(), inboxstore.Envelope{Consumer: consumer, Envelope: envelope})

	require.ErrorIs(c.t, err, outboxstore.ErrConflict)
	require.True(c.t, results[0].Conflict)
}

// seeAndDiscardDead adds the payloads of all dead letters to the observations, and then discards them.
func (c *cell) seeAndDiscardDead() {
	payloads := c.query("SELECT payload FROM inbox_stored WHERE state = 'dead'")
	slices.Sort(payloads)
	c.see("dead: %v", payloads)

	discardAll(c)
}

// publishConflictingEvents sends two events with one ID, and hides the conflict behind an error of its own.
func publishConflictingEvents(c *call) error {
	ctx := c.msg.Context()
	first := message.NewMessageWithContext(ctx, "event", []byte("first"))
	second := message.NewMessageWithContext(ctx, "event", []byte("second"))

	if err := c.outbox.Publisher().Publish("conflicting", first, second); err != nil {
		return middleware.Permanent(errUnavailable)
	}
	return nil
}
