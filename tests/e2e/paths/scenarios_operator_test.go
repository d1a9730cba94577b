//go:build extended

package paths_test

import (
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var operatorScenarios = []scenario{
	{
		name:    "F3 cancel a waiting message",
		needs:   storedMessage,
		waiting: (*cell).cancel,
		then:    (*cell).resend,
		want:    outcome{states: "a canceled", seen: "in time: true"},
	},
	{
		name:    "F3 cancel a running message",
		handler: []action{stallThen(succeed)},
		running: func(c *cell) { c.meanwhile(c.cancel) },
		want:    once(outcome{runs: "a", seen: "in time: false"}),
	},
	{
		name:    "B7 late start after a give-up",
		needs:   storedMessage,
		given:   lateStart,
		running: giveUpExpiredLease,
		then: func(c *cell) {
			c.see("%s", c.stored("a").StateName())
			c.replay()
		},
		want: once(outcome{runs: "a", seen: "dead"}),
	},
	{
		name:    "F3 reschedule a retrying message",
		handler: []action{fail},
		then: func(c *cell) {
			result, err := c.inbox.Reschedule(c.t.Context(), consumer, "a", time.Now())
			require.NoError(c.t, err)
			c.see("in time: %t", result.InTime)
		},
		want: once(outcome{runs: "a a", seen: "in time: true"}),
	},
	{
		name:    "F5 erase a waiting message",
		needs:   storedMessage,
		waiting: (*cell).erase,
		then:    resendErased,
		want:    outcome{states: "a canceled"},
	},
	{
		name:    "F5 erase a dead message",
		handler: []action{decline},
		then: func(c *cell) {
			c.cancel()
			c.erase()
			c.replayAll()
			resendErased(c)
		},
		want: outcome{
			runs:    "a twin",
			effects: "twin",
			events:  "twin",
			hooks:   "a",
			states:  "a canceled, twin processed",
			seen:    "in time: false",
		},
	},
	{
		name:    "F5 erase a leased message that then fails",
		needs:   noTransaction,
		handler: []action{stallThen(decline)},
		running: (*cell).erase,
		then:    resendErased,
		want:    outcome{runs: "a", states: "a canceled"},
	},
	{
		name:    "F5 erase a message that a middleware then rejects",
		needs:   storedMessage,
		given:   all(stallInMiddleware(errUnavailable), deadLetterTopic),
		running: (*cell).erase,
		then:    resendErased,
		want:    outcome{states: "a canceled"},
	},
	{
		name: "F5 handler erases its message",
		handler: []action{func(c *call) error {
			_, err := c.inbox.Erase(c.msg.Context(), inbox.Erasure{MessageID: "a"})
			return err
		}},
		then: resendErased,
		want: once(outcome{runs: "a"}),
	},
	{
		name:    "A18 purge keeps unfinished messages and their hook",
		handler: []action{fail, decline, decline},
		then: func(c *cell) {
			purge(c)
			c.seeStates()
			c.retry()
			purge(c)
			c.replay()
		},
		want: refunded(outcome{runs: "a a a", seen: "a retrying(1)"}),
	},
	{
		name: "A18 copy after the retention period",
		then: func(c *cell) {
			purge(c)
			c.send(c.a)
		},
		want: outcome{runs: "a a", effects: "a a", events: "a a", states: "a processed"},
	},
}

// giveUpExpiredLease freezes the replica until the lease of "a" has expired, and an operator has given it up.
func giveUpExpiredLease(c *cell) {
	seq := c.stored("a").Seq
	c.link.frozen.Lock()
	defer c.link.frozen.Unlock()

	_, err := c.db.Exec("UPDATE inbox_stored SET lease_until = " + c.timestamp(-time.Second) + " WHERE message_id = 'a'")
	require.NoError(c.t, err)

	operator := inboxstore.New(uow.New(c.db.Beginner, c.db.Dialect))
	changed, err := operator.GiveUp(c.t.Context(), seq)
	require.NoError(c.t, err)
	require.Equal(c.t, 1, changed.Changed)
}

// resendErased sends duplicates, and observes any content or error of "a" that the inbox then holds.
func resendErased(c *cell) {
	c.resend()
	for _, payload := range c.query("SELECT payload FROM inbox_stored WHERE message_id = 'a' AND length(payload) > 0") {
		c.see("payload %s", payload)
	}

	attempts, err := c.inbox.Attempts(c.t.Context(), consumer, "a")
	require.NoError(c.t, err)

	for _, attempt := range attempts {
		c.see("error %s", attempt.Error)
	}
}

// purge lets the retention period of processed messages pass.
func purge(c *cell) {
	time.Sleep(5 * time.Millisecond)

	const chunkSize = 100
	retention := inboxstore.Retention{Processed: time.Millisecond, Stored: time.Millisecond, Dead: backoff}
	for deleted := int64(1); deleted > 0; {
		var err error
		deleted, err = c.inbox.Purge(c.t.Context(), retention, chunkSize)
		require.NoError(c.t, err)
	}
}
