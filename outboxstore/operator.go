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

	// These are nil in an inbox queue.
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

	if !table.isOutbox() {
		return o
	}

	o.states = msgstate.NewReader(db.Work(), optional.Outbox)
	o.pauses = pauses.NewTable(db.Work(), optional.Outbox)

	o.erasures = optional.New(db.Work(), "outbox_erase.sql")
	o.eraseLocks = o.erasures.Has("lock")
	o.canReadPayloads = o.erasures.Has("payloads")

	o.canRepublish = o.marks.Has("lock_published", "unpublish")
	o.findLatest = o.marks.Choose("find_latest", "find")

	return o
}

// errNoFile returns the error for a command whose statements the dialect lacks.
func (o *sqlOperator) errNoFile(command, file string) error {
	return fmt.Errorf("outboxstore: %s requires the file %s, which dialect %s does not have: %w",
		command, file, o.db.Work().Dialect().Name, errors.ErrUnsupported)
}
