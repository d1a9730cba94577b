package outboxstore

import (
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// sqlOperator runs the operator's commands, which inspect messages or change them without a lease.
type sqlOperator struct {
	db       *sqlrun.Runner
	table    *sqlTable
	ordering *sqlOrdering

	// These are nil in an inbox queue. They use tables that a database may lack. marks runs the statements that
	// cancel, reschedule and republish, and reads which rows are canceled or erased. erasures runs those of Erase.
	// publishErrors holds the errors that did not count as rejections. states explains to Find why a message is
	// waiting.
	marks, erasures *optional.Feature
	publishErrors   *activity.PublishErrors
	states          *msgstate.Reader
	pauses          *pauses.Table

	// The commands that a custom dialect may lack.
	canFind, canGroup, canRetryNow, canEdit, canRepublish bool

	findLatest      string // the statement that finds a row despite an outdated snapshot, if the dialect can
	eraseLocks      bool   // an erasure must lock its rows before it reads them
	canReadPayloads bool   // an erasure can compare payloads with their copies in the inbox
}

// newSQLOperator checks once which statements the dialect has. "staged" in a statement's name means an outbox row.
func newSQLOperator(table *sqlTable, ordering *sqlOrdering, extra optionalTables) sqlOperator {
	db := table.db
	o := sqlOperator{
		db:            db,
		table:         table,
		ordering:      ordering,
		marks:         extra.marks,
		publishErrors: extra.publishErrors,
		canFind:       db.Has("find_staged"),
		canGroup:      db.Has("refused"),
		canRetryNow:   db.Has("hasten"),
		canEdit:       db.Has("edit_staged"),
	}

	// The inbox store has its own operator commands, and may create a queue for every message, so skip the rest.
	if !table.isOutbox() {
		return o
	}

	o.states = msgstate.NewReader(db.Work(), optional.Outbox)
	o.pauses = pauses.NewTable(db.Work(), optional.Outbox)

	o.erasures = optional.New(db.Work(), "outbox_erase.sql")
	o.eraseLocks = o.erasures.Has("lock")
	o.canReadPayloads = o.erasures.Has("payloads")

	o.canRepublish = o.marks.Has("lock_published", "unpublish")

	// On MySQL at Repeatable Read, only the locking read find_latest sees a row's newest version. A dialect without
	// that statement uses the plain find.
	o.findLatest = o.marks.Choose("find_latest", "find")

	return o
}

// errNoFile returns the error for a command whose statements the dialect lacks.
func (o *sqlOperator) errNoFile(command, file string) error {
	return fmt.Errorf("outboxstore: %s requires the file %s, which dialect %s does not have: %w",
		command, file, o.db.Work().Dialect().Name, errors.ErrUnsupported)
}
