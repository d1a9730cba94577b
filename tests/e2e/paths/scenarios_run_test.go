//go:build extended

package paths_test

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	builtin "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/lib/pq"

	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var (
	errViolation = &pq.Error{Code: "23505", Message: "duplicate key value violates unique constraint"}
	errAborted   = &pq.Error{Code: "25P02", Message: "current transaction is aborted"}
)

// In these scenarios, the delivery's last error does not tell what the handler has done.
var runScenarios = []scenario{
	{
		name:  "A15 outbox times out once after a success",
		needs: noTransaction,
		given: all(dieAfterATimeout, withImmediateRetries),
		handler: []action{func(c *call) error {
			c.outboxTimesOut.Store(true)
			return nil
		}},
		want: once(outcome{runs: "a"}),
	},
	{
		name: "B14 output is rejected in every attempt",
		handler: always[action](func(c *call) error {
			c.output.UUID = "\x00"
			return nil
		}),
		needs: transaction,
		then:  all((*cell).retry, (*cell).retry),
		want:  outcome{runs: "a a a", states: "a dead"},
	},
	{
		name:    "B14 failed statement joined with an aborted one",
		handler: []action{returns(middleware.Permanent(errors.Join(errAborted, errViolation)))},
		want:    outcome{runs: "a", states: "a dead"},
	},
	{
		name:    "B14 only an aborted statement",
		handler: []action{returns(middleware.Permanent(errAborted))},
		want:    outcome{runs: "a", states: "a dead"},
	},
	{
		name:  "A19 timeout during an outage",
		given: all(unreliable, dieAfterATimeout, timeOutDuringAnOutage),
		want:  once(outcome{runs: ""}),
	},
	{
		name:  "A19 own timeout during an outage",
		needs: noTransaction,
		given: all(unreliable, dieAfterATimeout),
		handler: []action{func(c *call) error {
			c.link.unreachable.Store(true)
			return context.DeadlineExceeded
		}},
		want: once(outcome{runs: "a a"}),
	},
	{
		name:  "B6 permanent timeout during an outage",
		needs: noTransaction,
		given: unreliable,
		handler: []action{func(c *call) error {
			c.link.unreachable.Store(true)
			return middleware.Permanent(context.DeadlineExceeded)
		}},
		want: refunded(outcome{runs: "a"}),
	},
	{
		name:  "B6 slow statement in each immediate retry",
		needs: transaction,
		given: slowStatements,
		want:  outcome{states: "a retrying(1)"},
	},
	{
		name:  "A1 B18 write beside an intake",
		needs: intake,
		given: func(c *cell) {
			c.afterIntake = func(ctx context.Context) error { return c.write(ctx, "debit", "a") }
		},
		handler: []action{decline},
		then: func(c *cell) {
			c.send(c.a)
			c.see("debits: %s", c.query("SELECT id FROM ledger WHERE kind = 'debit'"))
		},
		want: refunded(outcome{runs: "a", seen: "debits: [a]"}),
	},
	{
		name:    "B18 read in an intake's function",
		needs:   intake,
		given:   all(withoutHook, func(c *cell) { c.inIntake = readLedger }),
		handler: []action{decline},
		then:    func(c *cell) { c.send(c.a) },
		want:    once(outcome{runs: "a a"}),
	},
}

// dieAfterATimeout makes a timeout that counts as an attempt the message's last attempt.
func dieAfterATimeout(c *cell) {
	c.config.Retry.Permanent = func(err error) bool { return errors.Is(err, context.DeadlineExceeded) }
}

// timeOutDuringAnOutage lets the first delivery's handler wait for its timeout while the database answers no ping.
func timeOutDuringAnOutage(c *cell) {
	c.shortTimeouts = true

	c.around = append(c.around, func(next message.HandlerFunc) message.HandlerFunc {
		return builtin.Timeout(timeout)(func(msg *message.Message) ([]*message.Message, error) {
			database := visitIn(msg.Context()).link
			database.unreachable.Store(true)
			defer database.unreachable.Store(false)

			c.script("a", stallUnlessCanceled)
			defer c.script("a")

			return next(msg)
		})
	})
}

// slowStatements makes every run of the handler time out in a statement.
func slowStatements(c *cell) {
	c.shortTimeouts = true
	c.config.Retry.Interval = time.Millisecond
	if !c.path.throttled {
		c.config.Retry.Tries = 2
	}
	c.around = always[message.HandlerMiddleware](builtin.Timeout(timeout))

	// MariaDB notices a closed connection during a long SLEEP, but not during a statement that keeps working.
	statement := map[string]string{
		"postgres": "SELECT pg_sleep(10)",
		"mariadb":  "SELECT SLEEP(1) FROM seq_1_to_10",
	}[c.db.Engine]

	c.script("a", always[action](func(h *call) error {
		ctx := h.msg.Context()
		h.markStalled()
		if statement == "" { // SQLite runs in the process, so its statements cannot outlast the handler
			return stallUnlessCanceled(h)
		}

		_, err := h.tx.ExecContext(ctx, statement)
		return err
	})...)
}

func readLedger(ctx context.Context) error {
	tx, err := uow.Tx[*sql.Tx](ctx)
	if err != nil {
		return err
	}
	return tx.QueryRowContext(ctx, "SELECT count(*) FROM ledger").Scan(new(int))
}
