//go:build extended

package paths_test

import (
	"context"
	"database/sql/driver"
	"errors"
	"io"
	"runtime"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	builtin "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	retry "github.com/cenkalti/backoff/v5"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// failedOnce is the outcome of a story in which "a" waits for its first retry.
var failedOnce = outcome{runs: "a", states: "a retrying(1)"}

var failureScenarios = []scenario{
	{
		name: "B6 B14 last attempt",
		given: func(c *cell) {
			seeAttemptAndFail := func(h *call) error {
				n, err := middleware.Attempt(h.msg.Context())
				h.see("attempt %d", n-c.path.attempts)
				return errors.Join(errUnavailable, err)
			}
			c.script("a", seeAttemptAndFail, seeAttemptAndFail, seeAttemptAndFail)
		},
		then: func(c *cell) {
			c.retry()
			c.retry()
			c.see("%s", c.stored("a").LastError)
		},
		want: refunded(outcome{
			runs: "a a a",
			seen: observations("attempt 1", "attempt 2", "attempt 3", errUnavailable.Error()),
		}),
	},
	{
		name:    "A12 immediate retries",
		given:   withImmediateRetries,
		handler: []action{fail, fail},
		want:    once(outcome{runs: "a a a"}),
	},
	{
		name: "B6 permanent error",
		given: func(c *cell) {
			c.config.Retry.Permanent = func(err error) bool { return errors.Is(err, io.ErrUnexpectedEOF) }
		},
		handler: []action{returns(io.ErrUnexpectedEOF)},
		want:    refunded(outcome{runs: "a"}),
	},
	{
		name:    "B6 RetryAfter",
		handler: []action{returns(retry.RetryAfter(int((5 * time.Hour).Seconds())))},
		then:    seeDelay,
		want:    failedOnce.but(outcome{seen: "due in over 4h0m0s"}),
	},
	{
		name:    "B6 RetryIn",
		handler: []action{returns(middleware.RetryIn(5*time.Hour, errUnavailable))},
		then:    seeDelay,
		want:    failedOnce.but(outcome{seen: "due in over 4h0m0s"}),
	},
	{
		name:    "F1 PauseFor",
		handler: []action{stallThen(returns(middleware.PauseFor(time.Hour, errUnavailable)))},
		running: func(c *cell) { c.paused = true }, // the story must not wait for the retry
		then: func(c *cell) {
			c.seeStates()
			seePauses(c)
			c.resume()
			c.retry()
		},
		want: once(outcome{runs: "a a", seen: observations("a retrying(1)", "paused: requested by its handler")}),
	},
	{
		name:    "B6 CountBeforeStart",
		needs:   countBeforeStart,
		given:   func(c *cell) { c.config.Retry.CountBeforeStart = true },
		handler: []action{fail, fail, fail},
		then: func(c *cell) {
			c.retry()
			c.seeStates()
			c.retry()
		},
		want: refunded(outcome{runs: "a a a", seen: "a retrying(2)"}),
	},
	{
		name: "A5 Goexit",
		handler: []action{func(*call) error {
			runtime.Goexit()
			return nil
		}},
		then: (*cell).retry,
		want: once(outcome{runs: "a a"}),
	},
	{
		name:    "A5 panic",
		handler: []action{crash},
		want:    failedOnce,
	},
	{
		name: "A5 ack before an error",
		handler: []action{func(c *call) error {
			c.msg.Ack()
			return errUnavailable
		}},
		want: failedOnce,
	},
	{
		name:    "B6 errors that resemble an interruption",
		handler: []action{returns(errors.Join(inbox.ErrInFlight, inbox.ErrLeaseLost, context.Canceled, driver.ErrBadConn))},
		want:    failedOnce,
	},
	{
		name:  "A7 unique violation",
		needs: transaction,
		handler: []action{func(c *call) error {
			_, err := c.tx.ExecContext(c.msg.Context(), "INSERT INTO ledger SELECT * FROM ledger")
			return err
		}},
		want: failedOnce,
	},
	{
		name:  "A7 serialization failure",
		needs: transaction,
		given: conflictOnce,
		want:  once(outcome{runs: "a"}),
	},
	{
		name:    "B6 BatchError",
		needs:   batchHandler,
		given:   func(c *cell) { c.batchError = true },
		handler: []action{fail, decline},
		then: func(c *cell) {
			c.seeStates()
			c.retry()
			c.see("%s", c.stored("a").LastError)
		},
		want: refunded(outcome{runs: "a a", seen: observations("a retrying(1)", "the card is declined")}),
	},
	{
		name:    "A9 B14 success after a rollback",
		needs:   transaction,
		handler: []action{rollBack, rollBack, rollBack, decline},
		then: func(c *cell) {
			c.retry()
			c.retry()
			c.seeStates()
			c.see("hooks: %s", c.query("SELECT id FROM ledger WHERE kind = 'hook'"))
			c.replay()
		},
		want: refunded(outcome{runs: "a a a a", seen: observations("a dead", "hooks: []")}),
	},
	{
		name:    "B6 nack",
		given:   nackBackoff,
		handler: []action{nack, fail},
		then:    (*cell).retry,
		want:    failedOnce.but(outcome{runs: "a a"}),
	},
	{
		name: "A5 success after a timeout",
		given: func(c *cell) {
			c.around = always[message.HandlerMiddleware](builtin.Timeout(timeout))
			c.shortTimeouts = true
		},
		handler: always[action](func(c *call) error {
			_ = stallUnlessCanceled(c)
			return nil
		}),
		want: outcome{states: "a retrying(1)"},
	},
	{
		name:  "A28 middleware drops the message",
		given: dropInMiddleware,
		then: func(c *cell) {
			c.seeStates()
			c.send(c.a)
		},
		want: once(outcome{runs: "a", seen: ""}),
	},
	{
		name:  "B14 middleware rejects the message",
		given: skipHandler(middleware.Permanent(errUnavailable)),
		want:  refunded(outcome{runs: ""}),
	},
}

func seeDelay(c *cell) {
	f := c.stored("a")
	c.see("due in over %s", f.At.Sub(f.Now).Truncate(4*time.Hour))
}

func seePauses(c *cell) {
	pauses, err := c.inbox.Pauses(c.t.Context())
	require.NoError(c.t, err)

	for _, p := range pauses {
		c.see("paused: %s", p.Reason)
	}
}

func crash(*call) error { panic("bug") }

func rollBack(c *call) error { return c.tx.Rollback() }

// conflictOnce fails the handler's first call with a conflict in its transaction.
func conflictOnce(c *cell) { c.script("a", onFirstCall(c.raiseConflict)) }

// intercept adds a middleware to the first delivery of "a". fn calls next to run the handler.
func intercept(fn func(c *cell, next func() error) error) func(*cell) {
	return func(c *cell) {
		c.around = append(c.around, func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				return nil, fn(c, func() error {
					_, err := next(msg)
					return err
				})
			}
		})
	}
}

var (
	dropInMiddleware = skipHandler(nil)
)

// skipHandler adds a middleware that returns err without calling the handler.
func skipHandler(err error) func(*cell) {
	return intercept(func(*cell, func() error) error { return err })
}

// nackBackoff gives a nacked accepted message a long delay, like that of other paths.
func nackBackoff(c *cell) {
	c.config.Accepted.MinRetry = backoff
	c.config.Accepted.MaxRetry = backoff
}

func nack(c *call) error {
	c.msg.Nack()
	return nil
}

// always repeats a step of the script, for a story in which any number of deliveries can be interrupted.
func always[T any](step T) []T { return slices.Repeat([]T{step}, 100) }
