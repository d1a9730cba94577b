//go:build extended

package paths_test

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/go-sql-driver/mysql"
	"github.com/lib/pq"
)

var databaseScenarios = []scenario{
	{
		name:  "A7 conflict of another database",
		given: failAloneOnce(errForeignConflict),
		want:  failedOnce,
	},
	{
		name:  "A19 outage of another database",
		given: failAloneOnce(errForeignOutage),
		want:  failedOnce,
	},
	{
		name:  "A7 conflict in a nested Do",
		needs: transaction,
		given: func(c *cell) {
			c.script("a", onFirstCall(func(h *call) error {
				return h.inbox.UnitOfWork().Do(h.msg.Context(), func(context.Context) error { return c.raiseConflict(h) })
			}))
		},
		want: once(outcome{runs: "a"}),
	},
	{
		name:  "A5 write after an ignored rollback",
		needs: transaction,
		given: func(c *cell) {
			c.script("a", func(h *call) error {
				c.loseTransaction(h)
				_ = h.write(h.msg.Context(), "effect", "a")
				return nil
			})
		},
		want: failedOnce,
	},
	{
		name:  "A16 rollback in a tolerated nested Do",
		needs: transaction,
		given: func(c *cell) {
			c.script("a", func(h *call) error {
				if c.db.Engine != "sqlite" { // only SQLite loses the whole transaction
					return errUnavailable
				}

				_ = h.inbox.UnitOfWork().Do(h.msg.Context(), func(context.Context) error {
					c.loseTransaction(h)
					return errUnavailable
				})
				return h.write(h.msg.Context(), "effect", "a")
			})
		},
		want: failedOnce,
	},
}

// Every dialect recognizes these errors, but they have not occurred in the handler's transaction.
var (
	errForeignConflict = errors.Join(&pq.Error{Code: "40001"}, &mysql.MySQLError{Number: 1213}, sqliteError(5))
	errForeignOutage   = errors.Join(&pq.Error{Code: "25006"}, &mysql.MySQLError{Number: 1792}, sqliteError(8))
)

// sqliteError imitates the error of a SQLite driver with a result code.
type sqliteError int

func (sqliteError) Error() string { return "an error of SQLite" }
func (e sqliteError) Code() int   { return int(e) }

// failAloneOnce fails the handler with err. It succeeds once it is called more often than a failed shared transaction
// explains, so a rerun changes the outcome.
func failAloneOnce(err error) func(*cell) {
	return func(c *cell) {
		allowedCalls := int32(1)
		if c.mode.shares() {
			allowedCalls = 2
		}

		var calls atomic.Int32
		c.script("a", func(*call) error {
			if calls.Add(1) > allowedCalls {
				return nil
			}
			return err
		})
	}
}

// onFirstCall acts in the handler's first call, and succeeds in the others.
func onFirstCall(act action) action {
	var called atomic.Bool
	return func(h *call) error {
		if called.Swap(true) {
			return nil
		}
		return act(h)
	}
}

// raiseConflict makes the database report a conflict in the handler's transaction.
func (c *cell) raiseConflict(h *call) error {
	statements := map[string]string{
		"sqlite":   "PRAGMA wal_checkpoint", // the transaction's own lock is in the way
		"postgres": "DO $$ BEGIN RAISE 'planned' USING ERRCODE = '40001'; END $$",
		"mariadb":  "SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = 1213",
	}

	_, err := h.tx.ExecContext(h.msg.Context(), statements[c.db.Engine])
	return err
}

// loseTransaction runs a statement after which the handler's transaction cannot commit, and ignores its error.
func (c *cell) loseTransaction(h *call) {
	statements := map[string]string{
		"sqlite":   "INSERT OR ROLLBACK INTO ledger VALUES (0, NULL, NULL)",
		"postgres": "INSERT INTO ledger VALUES (0, NULL, NULL)",
		"mariadb":  "SIGNAL SQLSTATE '45000' SET MYSQL_ERRNO = 1206", // the lock table is full
	}

	_, _ = h.tx.ExecContext(h.msg.Context(), statements[c.db.Engine])
}
