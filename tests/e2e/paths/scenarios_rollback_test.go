//go:build extended

package paths_test

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"
	builtin "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"
)

// In these scenarios, the failure of "a" rolls back its neighbor, if the mode shares transactions.
var rollbackScenarios = []scenario{
	{
		name:    "A21 rerun gets a new session",
		given:   useSessions,
		handler: []action{inSession(fail), inSession(succeed)},
		then:    (*cell).retry,
		want:    once(outcome{runs: "a a"}),
	},
	{
		name:  "A7 A21 conflict in a batch renews the session",
		needs: batchHandler,
		given: all(useSessions, conflictOnce),
		want:  once(outcome{runs: "a"}),
	},
	{
		name:    "A21 poison queue spares the neighbor",
		given:   all(useSessions, poisonDeclinedPayments),
		handler: []action{inSession(decline)},
		want:    outcome{runs: "a", letters: "a"},
	},
}

// A session is state that a middleware creates for one run, as an ORM does.
type session struct{ used atomic.Bool }

// useSessions gives each pass through the middlewares a new session.
func useSessions(c *cell) {
	c.outermost = append(c.outermost, func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			msg.SetContext(context.WithValue(msg.Context(), (*session)(nil), new(session)))
			return next(msg)
		}
	})

	c.script(neighbor, inSession(succeed))
}

// inSession acts, and adds an observation if an earlier run has used the session.
func inSession(act action) action {
	return func(c *call) error {
		if c.msg.Context().Value((*session)(nil)).(*session).used.Swap(true) {
			c.see("%s reuses its session", idOf(c.msg))
		}
		return act(c)
	}
}

// poisonDeclinedPayments adds a poison queue that takes every error except those that put a message on its path.
func poisonDeclinedPayments(c *cell) {
	takes := func(err error) bool { return !errors.Is(err, errUnavailable) }
	queue, err := builtin.PoisonQueueWithFilter(&c.letters, "poison", takes)
	require.NoError(c.t, err)

	c.outermost = append(c.outermost, queue)
}
