package inboxstore

import (
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// operatorFiles lists the SQL files of Cancel, Reschedule, Erase and ForgetProcessed, and of missing digests.
var operatorFiles = []string{"inbox_cancel.sql", "inbox_erase.sql", "inbox_forget.sql", "digests.sql"}

// sqlOperator runs the operator's commands. Each operator_*.go file holds one group of commands.
type sqlOperator struct {
	db        *sqlrun.Runner
	dedup     *sqlDedup
	queue     *sqlQueue
	retries   *sqlRetries
	retention *sqlRetention
	facts     *sqlFacts
	observers runningConsumers // the consumers that run in this process, which ForgetProcessed checks

	pauses    *pauses.Table            // the paused consumers
	states    *msgstate.Reader         // tells Find why a message is not running
	routers   *activity.HeartbeatTable // the heartbeats, from which ForgetProcessed learns which consumers run
	throttles *sqlrun.Runner           // erases a tenant from the tables of package router/throttle

	// These name statements that not every database needs, and are otherwise [sqlrun.NoStatement].
	swapLockTimeout string // sets the transaction's lock timeout, and returns the previous one
	listWriters     string // lists the open transactions that have written inbox rows
}

func newSQLOperator(
	db *sqlrun.Runner,
	dedup *sqlDedup,
	queue *sqlQueue,
	retries *sqlRetries,
	retention *sqlRetention,
	facts *sqlFacts,
	paused *pauses.Table,
) *sqlOperator {
	work := db.Work()
	return &sqlOperator{
		db:              db,
		dedup:           dedup,
		queue:           queue,
		retries:         retries,
		retention:       retention,
		facts:           facts,
		pauses:          paused,
		states:          msgstate.NewReader(work, storage.Inbox),
		routers:         activity.NewHeartbeatTable(work),
		throttles:       sqlrun.New(work, "throttle_operator.sql"),
		swapLockTimeout: db.FirstAvailable("swap_lock_timeout"),
		listWriters:     db.FirstAvailable("list_writers"),
	}
}
