//go:build extended

package paths_test

import (
	"context"
	"database/sql/driver"
	"errors"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	builtin "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// timeout is the limit that a stalled handler exceeds.
const timeout = 500 * time.Millisecond

var interruptionScenarios = []scenario{
	{
		name: "B6 B12 handler exceeds the ack deadline",
		given: func(c *cell) {
			c.config.Accepted.HandleTimeout = timeout
			c.shortTimeouts = true
			if !c.path.throttled { // the deadline would apply only to the intake
				c.broker.ackDeadline = timeout
			}
		},
		handler: always[action](stallUnlessCanceled),
		want:    outcome{states: "a retrying(1)"},
	},
	{
		name: "B12 handler exceeds HandleTimeout",
		given: func(c *cell) {
			c.config.Accepted.HandleTimeout = timeout
			c.shortTimeouts = true
			c.script("a", always[action](func(h *call) error {
				if c.want().effects != "" { // an expected timeout can be arbitrarily late on a busy machine
					time.AfterFunc(2*timeout, c.finish)
				}
				return stallUnlessCanceled(h)
			})...)
		},
		want: once(outcome{runs: ""}),
	},
	{
		name:    "A20 graceful shutdown",
		handler: []action{stallUnlessCanceled},
		running: func(c *cell) {
			go c.stop()
			closing := func() int { return c.log.Count("info", "Closing router") }
			testutil.EventuallyEqual(c.t, "the shutdown of every replica", len(c.replicas), closing)

			time.Sleep(moment) // the handler is slow
			c.finish()
			c.stop()
			c.start()
		},
		want: once(outcome{runs: "a"}),
	},
	{
		name:    "A20 shutdown interrupts the handler",
		given:   quickShutdown,
		handler: []action{stallUnlessCanceled, fail},
		running: interrupt,
		want:    failedOnce.but(outcome{runs: "a a"}),
	},
	{
		name:    "B4 late start after a takeover",
		given:   lateStart,
		running: (*cell).takeOver,
		want:    once(outcome{runs: "a"}),
	},
	{
		name:    "B4 B14 late start after a takeover that was declined",
		given:   lateStart,
		handler: []action{decline},
		running: (*cell).takeOver,
		want:    refunded(outcome{runs: "a"}),
	},
	{
		name:    "B6 B17 failure after a counted crash",
		needs:   countBeforeStart,
		given:   all(lateStart, func(c *cell) { c.config.Retry.CountBeforeStart = true }),
		handler: []action{fail},
		running: func(c *cell) {
			c.takeOver()
			c.seeStates()
		},
		then: (*cell).retry,
		want: once(outcome{runs: "a a", seen: "a retrying(2)"}),
	},
	{
		name:    "A4 B4 middleware fails after a takeover",
		given:   all(stallInMiddleware(errUnavailable), deadLetterTopic),
		running: (*cell).takeOver,
		want:    once(outcome{runs: "a"}),
	},
	{
		name:  "A15 B6 release commits after its timeout",
		needs: noTransaction,
		given: unreliable,
		handler: []action{func(c *call) error {
			c.link.breaks.Store(&breakage{after: c, commit: func(conn uow.Conn) error {
				c.see("timed out")
				return errors.Join(context.DeadlineExceeded, conn.Commit(c.t.Context()))
			}})
			return decline(c)
		}},
		want: refunded(outcome{runs: "a", seen: "timed out"}),
	},
	{
		name:    "A15 success after a takeover",
		needs:   noTransaction,
		given:   unreliable,
		handler: []action{stallThen(succeed)},
		running: (*cell).takeOver,
		want:    once(outcome{runs: "a a", effects: "a a"}),
	},
	{
		name:    "A15 error after a takeover",
		needs:   noTransaction,
		given:   all(unreliable, poisonQueueWithTimeout),
		running: (*cell).takeOver,
		want:    once(outcome{runs: "a a"}),
	},
	{
		name:    "A15 panic after a takeover",
		needs:   noTransaction,
		given:   all(unreliable, deadLetterTopic),
		handler: []action{stallThen(crash)},
		running: (*cell).takeOver,
		want:    once(outcome{runs: "a a"}),
	},
	{
		name:    "A15 B14 permanent error after a takeover that failed",
		needs:   noTransaction,
		given:   unreliable,
		handler: []action{stallThen(decline), fail},
		running: (*cell).takeOver,
		then:    (*cell).retry,
		want:    once(outcome{runs: "a a a"}),
	},
	{
		name:  "A15 takeover cancels the handler",
		needs: noTransaction,
		given: func(c *cell) {
			c.unreliable = true
			c.config.Accepted.Lease = 8 * time.Second
		},
		handler: []action{stallUnlessCanceled},
		running: func(c *cell) {
			c.takeOver()
			c.awaitCancellation()
		},
		want: once(outcome{runs: "a a"}),
	},
	{
		name:  "A8 connection lost after the commit",
		given: loseConnection(uow.Conn.Commit),
		want:  once(outcome{runs: "a", seen: "lost"}),
	},
	{
		name:  "A8 A19 connection lost before the commit",
		given: loseConnection(uow.Conn.Rollback),
		want:  once(outcome{runs: "a", seen: "lost"}),
	},
}

// unreliable connects the replicas through links, which the story can freeze or break.
func unreliable(c *cell) { c.unreliable = true }

// poisonQueueWithTimeout adds Watermill's poison queue, and a timeout that expires while the handler stalls.
func poisonQueueWithTimeout(c *cell) {
	poison, err := builtin.PoisonQueueWithFilter(&c.letters, "dead", middleware.ShouldDeadLetter)
	require.NoError(c.t, err)

	c.around = append(c.around, func(next message.HandlerFunc) message.HandlerFunc {
		return poison(func(msg *message.Message) ([]*message.Message, error) {
			ctx, expire := context.WithCancel(msg.Context())
			defer expire()
			msg.SetContext(ctx)
			c.script("a", stallThen(func(*call) error {
				expire()
				return errUnavailable
			}))
			return next(msg)
		})
	})
}

// quickShutdown makes a shutdown cancel the handlers after a moment.
func quickShutdown(c *cell) {
	c.unreliable = true
	c.config.CloseTimeout = moment
}

// interrupt shuts down the replica while its handler runs, and lets a new replica finish. It needs quickShutdown.
func interrupt(c *cell) {
	c.stop()
	c.awaitCancellation()
	c.takeOver() // the shutdown need not wait for the release of a lease
}

// lateStart stalls the first delivery, and then calls its handler.
var lateStart = stallInMiddleware(nil)

// stallInMiddleware stalls the first delivery before its handler. The middleware then returns err, or else calls the handler.
func stallInMiddleware(err error) func(*cell) {
	stall := intercept(func(c *cell, next func() error) error {
		_ = c.stall(context.Background())
		if err != nil {
			return err
		}
		return next()
	})

	return all(unreliable, func(c *cell) { c.missesNeighbor = true }, stall)
}

func (c *cell) awaitCancellation() {
	testutil.EventuallyEqual(c.t, "the handler's cancellation", 0, c.active.Load)
}

// takeOver freezes the replica until its leases have expired, and a new replica has finished the deliveries.
func (c *cell) takeOver() {
	require.True(c.t, c.unreliable, "a takeover needs given: unreliable")
	c.link.frozen.Lock()
	defer c.link.frozen.Unlock()

	expired := c.timestamp(-time.Second)
	for _, table := range []string{"inbox_messages", "inbox_stored"} {
		_, err := c.db.Exec("UPDATE " + table + " SET lease_until = " + expired + " WHERE lease_until IS NOT NULL")
		require.NoError(c.t, err)
	}

	c.config.Accepted.Lease = backoff
	c.config.CloseTimeout = 0
	c.start()
	testutil.Eventually(c.t, "the takeover", c.idle, testutil.Every(queryInterval), testutil.Showing(c.activity))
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
			first.Do(func() { h.link.breaks.Store(&breakage{after: h, commit: commit}) })
			return nil
		})
	}
}
