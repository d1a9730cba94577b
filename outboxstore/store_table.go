package outboxstore

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// sqlTable describes the rows on which the components of a [Store] work. An [inboxAppender] uses it for the
// inbox's table of stored messages.
type sqlTable struct {
	db           *sqlrun.Runner
	box          storage.Box
	limits       limits
	usesSequence bool // on PostgreSQL; see [sqlTable.staleSequenceError]
}

// newSQLTable describes the table of box. Only a dialect with a sequence has the statement "is_sequence_behind", which
// reports whether the sequence is behind the table's rows.
func newSQLTable(db *sqlrun.Runner, box storage.Box, limits limits) sqlTable {
	return sqlTable{db: db, box: box, limits: limits, usesSequence: db.Has("is_sequence_behind")}
}

// validate returns the table's configuration errors. An invalid unit of work is reported alone, because it has no
// dialect whose statements could be checked.
func (t *sqlTable) validate() error {
	if err := t.db.Work().Validate(); err != nil {
		return err
	}
	return errors.Join(t.limits.validateSettings(), t.db.Err())
}

// checkEnvelopes validates envelopes as an append does, and returns the errors joined.
func (t *sqlTable) checkEnvelopes(envelopes []Envelope) error {
	// Append validates the envelopes after it has copied their delays into the metadata, so do the same. There is no
	// caller's context here, so only the messages' own delays apply.
	ctx := context.Background()
	return t.validateEnvelopes(ctx, withDelays(ctx, envelopes))
}

// defaultName returns the default name of the table, for error messages. The dialect's Names can rewrite it.
func (t *sqlTable) defaultName() string {
	if t.box == storage.Inbox {
		return "inbox_stored"
	}
	return "outbox_messages"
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
