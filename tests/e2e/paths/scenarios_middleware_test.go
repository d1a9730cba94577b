//go:build extended

package paths_test

import (
	"errors"
	"regexp"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"
	builtin "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// In these scenarios, a middleware or the handler's own commit could hide a failure. None of them causes a refund,
// unless a poison queue declares that the message has failed.
var middlewareScenarios = []scenario{
	{
		name:  "A28 middleware changes the ID",
		given: all(aroundFirstDelivery(changeID), deadLetterTopic),
		then:  all(countDead, (*cell).replayAll, countDead),
		want:  once(outcome{runs: "a", seen: observations("1 dead", "0 dead")}),
	},
	{
		name:  "A28 middleware changes the ID and swallows the error",
		given: aroundFirstDelivery(swallow, changeID),
		then:  all(countDead, (*cell).replayAll, countDead),
		want:  once(outcome{runs: "a", seen: observations("1 dead", "0 dead")}),
	},
	{
		name:  "A28 middleware splits the message",
		given: aroundFirstDelivery(split),
		then:  all(awaitDeadRow, (*cell).replayAll, seeDeadRows, (*cell).resend, discardAll),
		want:  once(outcome{runs: "a", seen: "dead: [reused-HASH]"}),
	},
	{
		name:    "A28 middleware swallows the error",
		given:   all(aroundFirstDelivery(swallow), ordered),
		handler: []action{fail},
		then: func(c *cell) {
			c.seeStates()
			c.send(c.extra("later", "account"))
			c.replay()
		},
		want: once(outcome{runs: "a a", seen: "a dead"}),
	},
	{
		name:    "A28 swallowed error is accepted",
		given:   all(aroundFirstDelivery(swallow), accepting("handler_error_swallowed")),
		handler: []action{fail},
		want:    outcome{runs: "a"},
	},
	{
		name:    "A28 poison queue takes the message",
		given:   poisonQueue,
		handler: []action{fail},
		want:    outcome{runs: "a", letters: "a"},
	},
	{
		name:    "A28 nack behind an ack",
		needs:   transaction,
		given:   all(aroundFirstDelivery(builtin.InstantAck), nackBackoff),
		handler: []action{nack},
		then:    (*cell).retry,
		want:    once(outcome{runs: "a a"}),
	},
	{
		name:  "A28 middleware fails after the commit",
		given: all(aroundFirstDelivery(failAfterward), deadLetterTopic, ordered),
		then: func(c *cell) {
			awaitDeadRow(c)
			c.send(c.extra("later", "account"))
			c.resend()
			seeDeadRows(c)
			c.replayAll()
			seeDeadRows(c)
		},
		want: once(outcome{runs: "a", seen: observations("dead: [a#HASH]", "dead: []")}),
	},
	{
		name:  "A28 replay fails again after the commit",
		given: aroundFirstDelivery(failAfterward),
		then: func(c *cell) {
			awaitDeadRow(c)
			for _, again := range []message.HandlerMiddleware{failAfterward, failBeforehand} {
				c.around = append(c.around, again)
				c.replayAll()
				seeDeadRows(c)
			}
			c.replayAll()
		},
		want: once(outcome{runs: "a", seen: "dead: [a#HASH]"}),
	},
	{
		name:  "A28 failure after the commit is accepted",
		given: all(aroundFirstDelivery(failAfterward), deadLetterTopic, accepting("middleware_failed_after_commit")),
		then:  seeDeadRows,
		want:  once(outcome{runs: "a", seen: "dead: []"}),
	},
	{
		name:    "A9 handler commits and then fails",
		needs:   transaction,
		given:   all(deadLetterTopic, withoutNeighbor),
		handler: []action{commitThenFail},
		then:    all(awaitDeadRow, (*cell).replayAll, (*cell).resend, seeDeadRows, discardAll),
		want:    once(outcome{runs: "a", seen: "dead: [reused-HASH]"}),
	},
	{
		name:    "A28 B14 Retry inside the transaction",
		needs:   transaction,
		handler: []action{fail, writeInside(builtin.Retry{MaxRetries: 1}.Middleware)},
		then:    all(redeploy, (*cell).retry, (*cell).retry, (*cell).seeStates, redeploy, (*cell).replay),
		want:    once(outcome{runs: "a a a", seen: "a dead"}),
	},
	{
		name:    "A28 B14 Retry around the output of a leased handler",
		needs:   noTransaction,
		handler: []action{fail, inRetry(complete(writeResult("a")))},
		then:    all(redeploy, (*cell).retry, seeResults),
		want:    succeededAndDead.but(outcome{runs: "a a", seen: "results []"}),
	},
	{
		name:    "A28 Retry around a leased handler without output",
		needs:   noTransaction,
		handler: []action{inRetry(succeed)},
		want:    once(outcome{runs: "a"}),
	},
	{
		name:    "A28 B14 poison queue around a leased handler",
		needs:   noTransaction,
		handler: []action{failInsidePoisonQueue},
		then:    all((*cell).seeStates, func(c *cell) { c.send(c.a) }),
		want:    once(outcome{runs: "a a", effects: "a a", seen: "a dead"}), // the story counts each nil as a call
	},
	{
		name:    "A28 B14 poison queue inside the transaction",
		needs:   transaction,
		handler: []action{fail, writeInsidePoisonQueue},
		then:    all(redeploy, (*cell).retry, (*cell).retry, (*cell).seeStates, redeploy, (*cell).replay),
		want:    once(outcome{runs: "a a a", seen: "a dead"}),
	},
	rejectedBeforeTenant,
}

// redeploy replaces the replica, as a change to the handler's wrappers does.
func redeploy(c *cell) {
	c.stop()
	c.start()
}

// writeInside returns an action that writes inside wrap, and fails after its first write.
func writeInside(wrap message.HandlerMiddleware) action {
	return func(c *call) error {
		result := errUnavailable
		_, err := wrap(func(msg *message.Message) ([]*message.Message, error) {
			defer func() { result = nil }()
			return nil, errors.Join(c.write(msg.Context(), "effect", idOf(msg)), result)
		})(c.msg)
		return err
	}
}

// inRetry returns an action that runs act twice inside Watermill's Retry, because its first try fails afterward.
func inRetry(act action) action {
	return func(c *call) error {
		result := errUnavailable
		_, err := builtin.Retry{MaxRetries: 1}.Middleware(func(*message.Message) ([]*message.Message, error) {
			defer func() { result = nil }()
			return nil, errors.Join(act(c), result)
		})(c.msg)
		return err
	}
}

func failInsidePoisonQueue(c *call) error {
	queue, err := builtin.PoisonQueue(&fake.Publisher{}, "poison")
	if err != nil {
		return err
	}

	_, err = queue(func(*message.Message) ([]*message.Message, error) { return nil, errUnavailable })(c.msg)
	return err
}

func writeInsidePoisonQueue(c *call) error {
	queue, err := builtin.PoisonQueue(&fake.Publisher{}, "poison")
	if err != nil {
		return err
	}
	return writeInside(queue)(c)
}

// withoutNeighbor delays "a" until its neighbor has finished, because a batch's commit affects all of its messages.
func withoutNeighbor(c *cell) {
	c.missesNeighbor = true
	aroundFirstDelivery(func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			if c.mode.shares() {
				isDone := func() bool { return c.query("SELECT id FROM ledger WHERE id = '"+neighbor+"'") != nil }
				testutil.Eventually(c.t, "the neighbor", isDone, testutil.Every(queryInterval))
			}
			return next(msg)
		}
	})(c)
}

// commitThenFail commits the handler's write and both of its events.
func commitThenFail(c *call) error {
	if err := c.outbox.Stage(c.msg.Context(), returned, c.output); err != nil {
		return err
	}
	return errors.Join(c.tx.Commit(), errUnavailable)
}

// aroundFirstDelivery wraps the first delivery of "a" on its path in middlewares, the first outermost.
func aroundFirstDelivery(middlewares ...message.HandlerMiddleware) func(*cell) {
	return func(c *cell) {
		c.around = append(c.around, func(next message.HandlerFunc) message.HandlerFunc {
			for _, wrap := range slices.Backward(middlewares) {
				next = wrap(next)
			}
			return next
		})
	}
}

func accepting(event string) func(*cell) {
	return func(c *cell) { c.config.AcceptWarnings = append(c.config.AcceptWarnings, event) }
}

func poisonQueue(c *cell) {
	// The router cannot see a poison queue inside another middleware, so it needs the filter.
	queue, err := builtin.PoisonQueueWithFilter(&c.letters, "poison", middleware.ShouldDeadLetter)
	require.NoError(c.t, err)
	c.around = append(c.around, queue)
}

func changeID(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		msg.UUID = "changed"
		return next(msg)
	}
}

// split passes on a first part with the message's own ID, and a second part with another.
func split(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		second := msg.CopyWithContext()
		second.UUID += "/2"

		if _, err := next(msg); err != nil {
			return nil, err
		}
		return next(second)
	}
}

func swallow(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		_, _ = next(msg)
		return nil, nil
	}
}

func failAfterward(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		if _, err := next(msg); err != nil {
			return nil, err
		}
		return nil, errUnavailable
	}
}

func failBeforehand(message.HandlerFunc) message.HandlerFunc {
	return func(*message.Message) ([]*message.Message, error) { return nil, middleware.Permanent(errUnavailable) }
}

func (c *cell) deadRows() []inboxstore.DeadRow {
	rows, err := c.inbox.ListDead(c.t.Context(), inboxstore.DeadFilter{})
	require.NoError(c.t, err)
	return rows
}

// awaitDeadRow waits for a dead row that is written after the commit has finished the message's own row.
func awaitDeadRow(c *cell) {
	isDead := func() bool { return len(c.deadRows()) > 0 }
	testutil.Eventually(c.t, "a dead row", isDead, testutil.Every(queryInterval))
}

func countDead(c *cell) { c.see("%d dead", len(c.deadRows())) }

var rowHash = regexp.MustCompile(`[0-9A-V]{26}$`)

// seeDeadRows adds the IDs of the dead rows to the observations.
func seeDeadRows(c *cell) {
	var ids []string
	for _, row := range c.deadRows() {
		ids = append(ids, rowHash.ReplaceAllString(row.Envelope.Message.UUID, "HASH"))
	}
	c.see("dead: %s", ids)
}

func discardAll(c *cell) {
	c.settleAfter(c.inbox.DiscardAllDead(c.t.Context(), inboxstore.DeadFilter{}))
}
