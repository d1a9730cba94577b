package paths_test

import (
	"context"
	"database/sql/driver"
	"errors"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

const timeout = 500 * time.Millisecond

var interruptionScenarios = []scenario{
	{
		name: "B6 B12 handler exceeds the ack deadline", handler: always[action](stallUnlessCanceled),
		given: func(c *cell) {
			c.broker.ackDeadline, c.config.Accepted.HandleTimeout, c.hurried = timeout, timeout, true
		},
		want: outcome{states: "a retrying(1)"},
	},
	{
		name: "B12 handler exceeds HandleTimeout", handler: always[action](stallUnlessCanceled),
		given:   func(c *cell) { c.config.Accepted.HandleTimeout, c.hurried = timeout, true },
		running: func(*cell) { time.Sleep(3 * timeout) },
		want:    once(""),
	},
	{
		name: "A20 graceful shutdown", handler: []action{stallUnlessCanceled},
		running: func(c *cell) { time.AfterFunc(moment, c.finish); c.stop(); c.start() },
		want:    once("a"),
	},
	{
		name: "A20 shutdown interrupts the handler", handler: []action{stallUnlessCanceled, fail},
		given: func(c *cell) { c.config.CloseTimeout = 50 * time.Millisecond },
		running: func(c *cell) {
			c.stop()
			c.awaitCancellation()
			c.takeOver() // the shutdown need not wait for the release of a lease
		},
		want: failedOnce.but(outcome{runs: "a a"}),
	},
	{
		name: "B4 takeover before the handler",
		given: func(c *cell) {
			c.unreliable, c.late = true, true
			intercept(func(c *cell, next func() error) error { _ = c.stall(context.Background()); return next() })(c)
		},
		running: (*cell).takeOver,
		want:    once("a"),
	},
	{
		name: "A15 success after a takeover", given: unreliable, handler: []action{stallThen(succeed)},
		running: (*cell).takeOver,
		want:    once("a a").but(outcome{effects: "a a"}),
	},
	{
		name: "A15 error after a takeover", given: func(c *cell) { unreliable(c); deadLetterTopic(c) }, handler: []action{stallThen(fail)},
		running: (*cell).takeOver,
		want:    once("a a"),
	},
	{
		name: "A15 panic after a takeover", given: func(c *cell) { unreliable(c); deadLetterTopic(c) }, handler: []action{stallThen(crash)},
		running: (*cell).takeOver,
		want:    once("a a"),
	},
	{
		name: "A15 B14 permanent error after a takeover that failed", given: unreliable, handler: []action{stallThen(decline), fail},
		running: (*cell).takeOver, then: (*cell).retry,
		want: once("a a a"),
	},
	{
		name: "A15 takeover cancels the handler", handler: []action{stallUnlessCanceled},
		given:   func(c *cell) { c.unreliable, c.config.Accepted.Lease = true, 8*time.Second },
		running: func(c *cell) { c.takeOver(); c.awaitCancellation() },
		want:    once("a a"),
	},
	{name: "A8 connection lost after the commit", given: loseConnection(uow.Conn.Commit), want: once("a", "lost")},
	{name: "A8 A19 connection lost before the commit", given: loseConnection(uow.Conn.Rollback), want: once("a", "lost")},
}

func unreliable(c *cell) { c.unreliable = true }

func (c *cell) awaitCancellation() {
	c.await("the handler's cancellation", func() bool { return c.active.Load() == 0 })
}

// takeOver freezes the replica until its leases have expired, and a new replica has finished the deliveries.
func (c *cell) takeOver() {
	c.link.frozen.Lock()
	defer c.link.frozen.Unlock()
	for _, table := range []string{"inbox_messages", "inbox_stored"} {
		_, err := c.db.Exec("UPDATE " + table + " SET lease_until = " + c.timestamp(-time.Second) + " WHERE lease_until IS NOT NULL")
		require.NoError(c.t, err)
	}
	c.config.Accepted.Lease, c.config.CloseTimeout = backoff, 0
	c.start()
	c.await("the takeover", c.idle)
}

// loseConnection replaces the commit after the handler's first call with end, and then reports a broken connection.
func loseConnection(end func(uow.Conn, context.Context) error) func(*cell) {
	return func(c *cell) {
		unreliable(c)
		commit := func(conn uow.Conn) error {
			c.see("lost")
			return errors.Join(driver.ErrBadConn, end(conn, c.t.Context()))
		}
		var first sync.Once
		c.script("a", func(h *call) error {
			first.Do(func() { h.link.breaks.Store(&breakage{h, commit}) })
			return nil
		})
	}
}
