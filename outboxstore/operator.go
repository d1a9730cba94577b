package outboxstore

import (
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// sqlOperator runs the operator's commands, which inspect messages or change them without a lease.
type sqlOperator struct {
	db    *sqlrun.Runner
	table *sqlTable
	queue *sqlqueue.Queue // must be woken after a command makes rows claimable

	cancelSQL     *sqlrun.Runner          // cancels, reschedules and republishes messages
	eraseSQL      *sqlrun.Runner          // erases messages
	publishErrors *activity.PublishErrors // reads the errors that did not count as rejections
	states        *msgstate.Reader        // explains to Find why a message is waiting
	pauses        *pauses.Table

	findLatest       string // the statement with which Cancel and Reschedule reread a row that has changed
	mustLockForErase bool   // Erase must lock its rows first; false on SQLite, which has only one writer
}

func newSQLOperator(table *sqlTable, q *sqlqueue.Queue) sqlOperator {
	o := sqlOperator{db: table.db, table: table, queue: q}

	work := table.db.Work()
	o.publishErrors = activity.NewPublishErrors(work)
	o.states = msgstate.NewReader(work, storage.Outbox)
	o.pauses = pauses.NewTable(work, storage.Outbox)

	o.eraseSQL = sqlrun.New(work, "outbox_erase.sql")
	o.mustLockForErase = o.eraseSQL.Has("lock_rows")

	// On MySQL at Repeatable Read, only the locking read lock_outbox_state sees a row's newest version. The other databases
	// use the plain find.
	o.cancelSQL = sqlrun.New(work, "outbox_cancel.sql")
	o.findLatest = o.cancelSQL.FirstAvailable("lock_outbox_state", "read_outbox_state")

	return o
}
