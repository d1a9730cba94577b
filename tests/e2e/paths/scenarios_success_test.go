//go:build extended

package paths_test

import (
	"context"
	"errors"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/router/jobs"
)

// In these scenarios, a leased handler returns nil, but its success does not commit.
var successScenarios = []scenario{
	{
		name:  "A15 completion is retried without the handler",
		needs: noTransaction,
		given: func(c *cell) {
			withImmediateRetries(c)
			c.script("a", complete(writeResult("a"), onFirstCall(fail)))
		},
		then: seeResults,
		want: once(outcome{runs: "a", seen: "results [a]"}),
	},
	{
		name:  "A15 retried completion sends a duplicate job again",
		needs: noTransaction,
		given: func(c *cell) {
			withImmediateRetries(c)

			// The handler stores the original. Each try of its completion sends a duplicate with another due time.
			sendOriginal := func(h *call) error {
				return h.inbox.UnitOfWork().Do(h.t.Context(), func(ctx context.Context) error { return remindInAnHour(ctx, h) })
			}
			sendDuplicate := func(h *call) error { return remindInAnHour(h.msg.Context(), h) }
			c.script("a", inTurn(sendOriginal, complete(sendDuplicate, onFirstCall(fail))))
		},
		want: once(outcome{runs: "a"}),
	},
	{
		name:    "A15 completion keeps failing",
		needs:   noTransaction,
		given:   withImmediateRetries,
		handler: always(complete(fail)),
		want:    succeededAndDead,
	},
	{
		name:    "A15 middleware retries after a success",
		needs:   noTransaction,
		given:   intercept(func(_ *cell, next func() error) error { return errors.Join(next(), next()) }),
		handler: always(complete(fail)),
		want:    succeededAndDead,
	},
	{
		name:  "A15 A28 middleware swallows the error of a completion",
		needs: noTransaction,
		given: intercept(func(_ *cell, next func() error) error {
			_ = next()
			return nil
		}),
		handler: always(complete(fail)),
		want:    succeededAndDead,
	},
	{
		name:    "A15 dead-letter topic does not take a success",
		needs:   noTransaction,
		given:   deadLetterTopic,
		handler: always(complete(fail)),
		want:    succeededAndDead,
	},
	{
		name:    "A15 F1 pause during a call that succeeds",
		needs:   noTransaction,
		given:   withImmediateRetries,
		handler: []action{inTurn(pauseConsumer, complete(fail)), decline},
		then:    (*cell).resume,
		want:    succeededAndDead,
	},
	{
		name:    "A15 duplicates of a dead success",
		needs:   noTransaction,
		given:   withoutHook,
		handler: []action{complete(fail)},
		then:    (*cell).resend,
		want:    succeededAndDead,
	},
	{
		name:  "A15 duplicate between a success and its death",
		needs: noTransaction,
		given: intercept(func(c *cell, next func() error) error {
			err := next()
			_ = c.stall(c.t.Context())
			return err
		}),
		handler: []action{complete(fail)},
		running: func(c *cell) {
			c.meanwhile(func() { c.accept(c.a) })
		},
		want: succeededAndDead,
	},
	{
		name:    "A15 duplicate of a dead message succeeds",
		needs:   noTransaction,
		given:   withoutHook,
		handler: []action{decline, complete(fail)},
		then: func(c *cell) {
			c.send(c.a)
			c.resend()
		},
		want: succeededAndDead.but(outcome{runs: "a a"}),
	},
	{
		name:  "A15 duplicate of a success whose key a discarded message has had",
		needs: noTransaction,
		given: func(c *cell) {
			c.script("a", decline)
			c.script("twin", complete(fail))
		},
		then: func(c *cell) {
			c.discard()
			c.send(c.twin())
			c.send(withMetadata(c.payment("third"), "key", "key-a"))
		},
		want: outcome{runs: "a twin", effects: "twin", hooks: "a", states: "twin dead"},
	},
	{
		name:    "A15 B14 replay of a success is declined",
		needs:   noTransaction,
		handler: []action{complete(fail), decline},
		then:    all((*cell).replay, (*cell).resend),
		want:    succeededAndDead.but(outcome{runs: "a a"}),
	},
	{
		name:    "A15 replay of a success commits",
		needs:   noTransaction,
		handler: []action{complete(fail), complete(writeResult("a"))},
		then:    all((*cell).replay, seeResults),
		want:    once(outcome{runs: "a a", effects: "a a", seen: "results [a]"}),
	},
	{
		name:    "A15 B14 resend of a discarded success is declined",
		needs:   noTransaction,
		handler: []action{complete(fail), decline},
		then: func(c *cell) {
			c.discard()
			c.send(c.a)
		},
		want: refunded(outcome{runs: "a a", effects: "a"}),
	},
	{
		name:    "A15 A20 B14 success at a shutdown is declined afterward",
		needs:   noTransaction,
		given:   quickShutdown,
		handler: []action{succeedWhenCanceled, decline},
		running: interrupt,
		want:    succeededAndDead.but(outcome{runs: "a a"}),
	},
	{
		name:    "A15 A20 F3 success at a shutdown is too late to cancel",
		needs:   noTransaction,
		given:   quickShutdown,
		handler: []action{succeedWhenCanceled, fail},
		running: interrupt,
		then: func(c *cell) {
			result, err := c.inbox.Cancel(c.t.Context(), consumer, "a")
			require.NoError(c.t, err)
			c.see("in time: %t, succeeded: %t", result.InTime, result.Succeeded)
		},
		want: failedOnce.but(outcome{runs: "a a", effects: "a", seen: "in time: false, succeeded: true"}),
	},
	{
		name:    "A15 B14 success after a lost lease is declined afterward",
		needs:   noTransaction,
		given:   unreliable,
		handler: []action{stallThen(succeed), fail, decline},
		running: (*cell).takeOver,
		then:    (*cell).retry,
		want:    succeededAndDead.but(outcome{runs: "a a a"}),
	},
}

// succeededAndDead is the outcome of one remote call whose result is not recorded.
var succeededAndDead = outcome{runs: "a", effects: "a", states: "a dead"}

// succeedWhenCanceled is a remote call that takes no context, and answers just after the cancellation.
func succeedWhenCanceled(h *call) error {
	h.markStalled()
	<-h.msg.Context().Done()
	return nil
}

func remindInAnHour(ctx context.Context, h *call) error {
	return h.reminders().Send(ctx, "a", jobs.Options{ID: "first", Tenant: tenant, DueAt: time.Now().Add(time.Hour)})
}

func pauseConsumer(h *call) error {
	_, err := h.inbox.Pause(h.t.Context(), inbox.Pause{Name: consumer})
	return err
}
