package outboxstore

import (
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
)

// sqlOperator runs the operator's commands, which inspect messages or change them without a lease.
type sqlOperator struct {
	db       *sqlrun.Runner
	table    *sqlTable
	ordering *sqlOrdering // rewinds claims and wakes forwarders after a command makes rows claimable

	// These are nil in an inbox queue. They use tables that a database may lack.
	//
	//   - marks runs the statements of outbox_cancel.sql, which cancel, reschedule and republish messages. It is named
	//     after their table, outbox_messages_marks, which records the rows that are canceled or erased.
	//   - erasures runs the statements of Erase.
	//   - publishErrors holds the errors that did not count as rejections.
	//   - states explains to Find why a message is waiting.
	//   - pauses stores the paused topics.
	marks, erasures *optional.Feature
	publishErrors   *activity.PublishErrors
	states          *msgstate.Reader
	pauses          *pauses.Table

	// Whether the dialect has the statements of Find, FailureGroups, RetryNow, Edit and Republish. A custom dialect may
	// lack them.
	canFind, canGroupFailures, canRetryNow, canEdit, canRepublish bool

	canReadClock     bool   // List can read the database's time
	findLatest       string // the statement with which Cancel and Reschedule reread a row that has changed
	mustLockForErase bool   // Erase must lock its rows first; false on SQLite, which has only one writer
	canReadPayloads  bool   // an erasure can compare payloads with their copies in the inbox
}

// newSQLOperator checks once which statements the dialect has. "staged" in a statement's name means an outbox row.
func newSQLOperator(table *sqlTable, ordering *sqlOrdering, extra optionalTables) sqlOperator {
	db := table.db
	o := sqlOperator{
		db:               db,
		table:            table,
		ordering:         ordering,
		marks:            extra.marks,
		publishErrors:    extra.publishErrors,
		canFind:          db.Has("find_staged"),
		canGroupFailures: db.Has("refused"), // reads the errors of dead and retrying rows
		canRetryNow:      db.Has("hasten"),  // makes scheduled and retrying rows due now
		canEdit:          db.Has("edit_staged"),
		canReadClock:     db.Has("clock"),
	}

	// An inbox queue needs none of the rest, because the inbox store has its own operator commands. That store may create
	// a queue for every message, so building the rest would also be costly.
	if !table.isOutbox() {
		return o
	}

	o.states = msgstate.NewReader(db.Work(), storage.Outbox)
	o.pauses = pauses.NewTable(db.Work(), storage.Outbox)

	o.erasures = optional.New(db.Work(), "outbox_erase.sql")
	o.mustLockForErase = o.erasures.Has("lock")
	o.canReadPayloads = o.erasures.Has("payloads")

	// lock_published locks published rows, and unpublish makes them pending again.
	o.canRepublish = o.marks.Has("lock_published", "unpublish")

	// On MySQL at Repeatable Read, only the locking read find_latest sees a row's newest version. A dialect without
	// that statement uses the plain find.
	o.findLatest = o.marks.FirstAvailable("find_latest", "find")

	return o
}

// missingFileError returns the error for a command whose statements the dialect lacks.
func (o *sqlOperator) missingFileError(command, file string) error {
	return fmt.Errorf("outboxstore: %s requires the file %s, which dialect %s does not have: %w",
		command, file, o.db.Work().Dialect().Name, errors.ErrUnsupported)
}
