//go:build extended

package paths_test

import (
	"context"
	"errors"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/jobs"
)

// A job is a message on the path "accepted". These scenarios check what package jobs adds on every path: the handler
// sends and cancels reminders, or decodes its payload.
var jobScenarios = []scenario{
	{
		name:    "B2 job commits with the message",
		handler: []action{inTurn(remind(""), fail), remind("")},
		then: func(c *cell) {
			seeReminders(c)
			c.retry()
			c.resend()
			seeReminders(c)
		},
		want: once(outcome{runs: "a a", seen: observations("reminders []", "reminders [accepted] of [acme]")}),
	},
	{
		name:    "F3 job is canceled by its sender",
		handler: []action{inTurn(remind("first"), cancelReminder("first"))},
		then:    seeReminders,
		want:    once(outcome{runs: "a", seen: "reminders [canceled] of [acme]"}),
	},
	{
		name: "B1 key without a tenant hides no other payload",
		handler: []action{func(c *call) error {
			return middleware.OnComplete(c.msg.Context(), func(ctx context.Context) error {
				opts := jobs.Options{IdempotencyKey: "shared", DueAt: time.Now().Add(backoff)}
				first := c.reminders().Send(ctx, "a", opts)
				second := c.reminders().Send(ctx, "b", opts)
				c.see("conflict: %t", errors.Is(second, outboxstore.ErrConflict))
				return first
			})
		}},
		want: once(outcome{runs: "a", seen: "conflict: true"}),
	},
	{
		name: "B1 handler tolerates an invalid job",
		handler: []action{func(c *call) error {
			opts := jobs.Options{DueAt: time.Date(10_000, time.January, 1, 0, 0, 0, 0, time.UTC)}
			err := c.reminders().Send(c.msg.Context(), "a", opts)
			c.see("invalid: %t", errors.Is(err, outboxstore.ErrInvalid))
			return nil
		}},
		want: once(outcome{runs: "a", seen: "invalid: true"}),
	},
	{
		name:  "A29 leased handler ignores a job without the context",
		needs: noTransaction,
		handler: []action{ignoring(func(c *call) error {
			return c.reminders().Send(context.Background(), "a", jobs.Options{})
		})},
		then: seeReminders,
		want: outcome{runs: "a", effects: "a", states: "a dead", seen: "reminders []"},
	},
	{
		name:    "B6 payload is not JSON",
		given:   func(c *cell) { c.a.Payload = []byte("{") },
		handler: []action{decodeAs[int]},
		want:    refunded(outcome{runs: "a"}),
	},
	{
		name:    "B6 payload has another type",
		handler: []action{decodeAs[string], decodeAs[int]},
		then:    (*cell).retry,
		want:    once(outcome{runs: "a a"}),
	},
}

// reminders returns the sender of a job that another service handles.
func (c *call) reminders() *jobs.Job[string] {
	idle, err := router.New(router.Config{Inbox: c.inbox}, nil)
	require.NoError(c.t, err)
	return jobs.Add[string](idle, "remind", nil, jobs.Config{})
}

// remind schedules a reminder. An empty ID gives each call a new one, because the inbox would hide a repeated job.
func remind(id string) action {
	return func(c *call) error {
		return c.reminders().Send(c.msg.Context(), "a", jobs.Options{ID: id, DueAt: time.Now().Add(backoff)})
	}
}

func cancelReminder(id string) action {
	return func(c *call) error {
		return middleware.OnComplete(c.msg.Context(), func(ctx context.Context) error {
			_, err := c.reminders().Cancel(ctx, id)
			return err
		})
	}
}

// seeReminders adds the states and tenants of the reminders to the observations.
func seeReminders(c *cell) {
	states := c.query("SELECT state FROM inbox_stored WHERE consumer = 'remind'")
	if len(states) == 0 {
		c.see("reminders []")
		return
	}
	c.see("reminders %s of %s", states, c.query("SELECT tenant_id FROM inbox_stored WHERE consumer = 'remind'"))
}

func decodeAs[T any](c *call) error {
	return jobs.Handler(func(context.Context, T) error { return nil })(c.msg)
}
