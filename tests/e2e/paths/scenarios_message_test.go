//go:build extended

package paths_test

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	retry "github.com/cenkalti/backoff/v5"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

var brokerMessage = &requirement{
	excludes: scope{paths: retryQueue + ", " + acceptedQueue},
	reason:   "The message comes from the inbox, which does not store the subscriber's context values.",
}

var leasedIntakeReads = difference{
	paths: "intake", modes: "leased",
	rule: "If the intake's handler is leased, every use of a transaction or an ambient database outside the " +
		"intake's function counts as an effect, even a read.",
	reason: "The database counts the writes of one open transaction, and a leased handler has none.",
	changes: map[string]outcome{
		"B18 read beside an intake": {runs: "a", effects: none, events: none, states: "a dead"},
	},
}

var messageScenarios = []scenario{
	{
		name:  "C5 copied delay that has passed",
		given: func(c *cell) { delay.Message(c.a, delay.Until(time.Now().Add(-time.Hour))) },
		handler: []action{func(c *call) error {
			maps.Copy(c.output.Metadata, c.msg.Metadata)
			c.output.SetContext(delay.WithContext(c.output.Context(), delay.For(24*time.Hour)))
			return nil
		}},
		then: seeScheduledEvents,
		want: once(outcome{runs: "a", seen: "returned is due in 24h0m0s"}),
	},
	{
		name:  "B12 context value after a failure",
		needs: brokerMessage,
		given: func(c *cell) {
			c.broker.setsValue = true
			c.config.Retry.Pauses = []time.Duration{moment}
		},
		handler: []action{fail, func(c *call) error {
			c.see("%v", c.msg.Context().Value(fromBroker{}))
			return nil
		}},
		want: once(outcome{runs: "a a", seen: "true"}),
	},
	{
		name:  "B12 context value with Ordered off",
		needs: brokerMessage,
		given: func(c *cell) {
			c.broker.setsValue = true
			c.subscriber.Ordered = router.Off
			c.config.Retry.Pauses = []time.Duration{moment}
		},
		handler: []action{fail, func(c *call) error {
			c.see("%v", c.msg.Context().Value(fromBroker{}))
			return nil
		}},
		want: once(outcome{runs: "a a", seen: "true"}),
	},
	{
		name:    "B13 B18 ordered intake without a key",
		needs:   intake,
		given:   orderedWithoutKey,
		handler: []action{fail},
		then: func(c *cell) {
			c.send(c.payment("b"), c.payment("c"))
			c.seeStates()
			c.retry()
		},
		want: inOrder(outcome{runs: "a a b c", effects: "a b c", seen: "a retrying(1), b blocked, c blocked"}),
	},
	{
		name:    "B13 B18 two tenants behind an ordered intake",
		needs:   intake,
		given:   orderedWithoutKey,
		handler: []action{fail},
		then: func(c *cell) {
			c.send(withMetadata(c.payment("b"), "tenant", "other"), c.payment("c"))
			c.retry()
		},
		want: inOrder(outcome{runs: "a b a c", effects: "b a c"}),
	},
	{
		name:  "B18 read beside an intake",
		needs: intake,
		given: func(c *cell) {
			c.afterIntake = readLedger
			c.config.OnDead = nil // the duplicates of a compensated message are skipped
		},
		handler: []action{decline},
		then:    func(c *cell) { c.send(c.a) },
		want:    once(outcome{runs: "a a"}),
	},
	{
		name:  "B6 requested delay after a timeout during an outage",
		needs: noTransaction,
		given: unreliable,
		handler: []action{func(c *call) error {
			c.link.unreachable.Store(true)
			return errors.Join(context.DeadlineExceeded, &retry.RetryAfterError{Duration: backoff})
		}},
		want: failedOnce,
	},
}

// seeScheduledEvents adds the outgoing messages that are not due yet to the observations.
func seeScheduledEvents(c *cell) {
	rows, err := c.outbox.List(c.t.Context(), outboxstore.Filter{})
	require.NoError(c.t, err)

	for _, row := range rows {
		if wait := time.Until(row.Envelope.DueAt).Round(time.Hour); wait > 0 {
			c.see("%s is due in %s", row.Envelope.Topic, wait)
		}
	}
}

// orderedWithoutKey asks for the order of the whole topic. The broker is concurrent, but a story sends one message at a time.
func orderedWithoutKey(c *cell) {
	c.subscriber.Ordered = router.On
	c.config.AcceptWarnings = append(c.config.AcceptWarnings, "ordered_subscriber_concurrent")
}
