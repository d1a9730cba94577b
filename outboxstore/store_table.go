package outboxstore

import (
	"errors"
	"fmt"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// sqlTable describes the rows on which the components of a [Store] work: the outbox, or one queue of
// the inbox.
type sqlTable struct {
	db           *sqlrun.Runner
	limits       limits
	queueName    *string // of an inbox queue; nil for the outbox
	usesSequence bool    // on PostgreSQL; see [sqlTable.staleSequenceError]
}

// newSQLTable describes the outbox if queueName is nil, and otherwise the inbox queue with that name. Only a dialect
// with a sequence has the statement "behind", which reports whether the sequence is behind the table's rows.
func newSQLTable(db *sqlrun.Runner, limits limits, queueName *string) sqlTable {
	return sqlTable{db: db, limits: limits, queueName: queueName, usesSequence: db.Has("behind")}
}

// validate returns the table's configuration errors. An invalid unit of work is reported alone, because it has no
// dialect whose statements could be checked.
func (t *sqlTable) validate() error {
	if err := t.db.Work().Validate(); err != nil {
		return err
	}

	// Err reports that the dialect lacks the SQL files. That is the case for the dialect of an in-memory unit of work,
	// so name the constructor that the caller needs instead.
	err := t.db.Err()
	if err != nil && t.isOutbox() && t.db.Work().Dialect().Name == "memory" {
		err = fmt.Errorf("%w; use outboxstore.NewMemory with an in-memory unit of work", err)
	}

	return errors.Join(t.limits.validateSettings(), err)
}

// isOutbox reports whether t describes the outbox, rather than a queue of the inbox.
func (t *sqlTable) isOutbox() bool { return t.queueName == nil }

// defaultName returns the default name of the table, for error messages. The dialect's Names can rewrite it.
func (t *sqlTable) defaultName() string {
	if t.queueName != nil {
		return "inbox_stored"
	}
	return "outbox_messages"
}

// withQueueName returns a statement's arguments, with the queue name appended if t is an inbox queue.
func (t *sqlTable) withQueueName(args ...any) []any {
	if t.queueName == nil {
		return args
	}
	return append(args, *t.queueName)
}

// explainSeqConflict adds a remedy to err if it is a primary key violation from an append or a requeue, and returns any
// other error unchanged. Such a violation means that the table's sequence issues numbers that are already in use. A
// duplicate message cannot be the cause, because the insert skips duplicates without an error.
func (t *sqlTable) explainSeqConflict(err error) error {
	const uniqueViolation = "23505"
	if !t.usesSequence || introspect.CodeOf(err).SQLState != uniqueViolation {
		return err
	}

	// Check the constraint name too, because the violation could come from another table that a
	// trigger writes to.
	primaryKey := t.db.Work().Dialect().Names().Rewrite(t.defaultName() + "_pkey")
	if !strings.Contains(err.Error(), primaryKey) {
		return err
	}

	return fmt.Errorf("%w; %w", t.staleSequenceError(), err)
}

// staleSequenceError returns the error for a PostgreSQL sequence that issues numbers already in use, with the command
// that repairs it. Logical replication copies rows but does not advance the sequence.
func (t *sqlTable) staleSequenceError() error {
	table := t.db.Work().Dialect().Names().Rewrite(t.defaultName())
	return fmt.Errorf("the sequence of %[1]s is behind the table's rows, which can happen after logical replication; as the table's owner, run: SELECT setval(pg_get_serial_sequence('%[1]s', 'seq'), (SELECT max(seq) FROM %[1]s))", table)
}
