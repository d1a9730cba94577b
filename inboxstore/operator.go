package inboxstore

import (
	"github.com/watermill-inbox/watermill-inbox/internal/tables/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
)

// sqlOperator runs the operator's commands. Each operator_*.go file holds one group of commands.
type sqlOperator struct {
	db        *sqlrun.Runner
	sql       operatorStatements
	dedup     *sqlDedup
	queue     *sqlQueue
	retries   *sqlRetries
	retention *sqlRetention
	facts     *sqlFacts
	observers runningConsumers // the consumers that run in this process, which ForgetProcessed checks

	// These need optional tables, such as inbox_schema_pauses and inbox_stored_marks (migration 3 or later). An
	// optional.Feature runs the statements of one SQL file, and returns errors.ErrUnsupported if their tables are
	// unavailable.
	pauses  *pauses.Table            // the paused consumers
	states  *msgstate.Reader         // tells Find why a message is not running
	routers *activity.HeartbeatTable // the heartbeats, from which ForgetProcessed learns which consumers run

	// These run the statements of Erase, of ForgetProcessed, and of Resume's extension of grace periods.
	eraseSQL, forgetSQL, graceSQL *optional.Feature

	throttleSQL *optional.Feature // erases a tenant from the tables of package router/throttle
}

// operatorStatements holds the statements that differ between dialects; see dialect/statements.go. Each string is a
// statement's name, or [sqlrun.NoStatement] if the dialect lacks the statement.
type operatorStatements struct {
	listWaiting     string // lists a page of retrying messages
	retryNow        string // makes failed messages due now
	readEdited      string // reads the original that EditDead has saved
	swapLockTimeout string // sets the transaction's lock timeout, and returns the previous one

	// inbox_erase.sql
	scanStored     string // reads a page of inbox_stored, and flags a tenant's rows
	readPayload    string // reads a row's payload, to compare it with an outbox message
	insertStripped string // inserts empty rows, which carry the erasure marks of processed messages

	// inbox_forget.sql
	lockStored  string // locks the stored rows that ForgetProcessed will delete
	listWriters string // lists the open transactions that have written inbox rows

	// Optional statements that the dialect has.
	hasUnclaim       bool // ends the lease of a message that is claimed but has not started
	hasExtendGrace   bool // extends the grace periods of a consumer's failed messages after a pause
	hasScanProcessed bool // pages through the inbox rows, to mark a tenant's processed messages as erased

	// Each error is nil unless the dialect cannot support a command. errNoClock is for ForgetProcessed, which also
	// needs the statement that reads the database's time.
	errNoFind, errNoEdit, errNoFailureGroups, errNoForget, errNoClock error
}

// newSQLOperator chooses the statements once, from those that the dialect has. A custom dialect can lack newer
// ones. The store then still works, and only the affected command returns its error from operatorStatements.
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
	s := &sqlOperator{
		db:          db,
		dedup:       dedup,
		queue:       queue,
		retries:     retries,
		retention:   retention,
		facts:       facts,
		pauses:      paused,
		states:      msgstate.NewReader(work, storage.Inbox),
		routers:     activity.NewHeartbeatTable(work),
		eraseSQL:    optional.New(work, "inbox_erase.sql"),
		forgetSQL:   optional.New(work, "inbox_forget.sql"),
		graceSQL:    optional.New(work, "failures.sql"),
		throttleSQL: optional.New(work, "throttle_operator.sql"),
	}

	s.sql = operatorStatements{
		listWaiting:      db.FirstAvailable("list_postponed"),
		retryNow:         db.FirstAvailable("retry_now"),
		readEdited:       db.FirstAvailable("read_as_was"),
		swapLockTimeout:  facts.marks.FirstAvailable("lock_wait"),
		scanStored:       s.eraseSQL.FirstAvailable("scan_messages", "scan_stored"),
		readPayload:      s.eraseSQL.FirstAvailable("payload"),
		lockStored:       s.forgetSQL.FirstAvailable("lock_stored"),
		listWriters:      s.forgetSQL.FirstAvailable("writers"),
		hasUnclaim:       facts.marks.Has("unclaim"),
		hasExtendGrace:   db.Has("extend_grace"),
		hasScanProcessed: s.eraseSQL.Has("scan_processed"),

		// One statement of each file shows whether the dialect has that file.
		errNoFind:          errUnlessSupported(db, db.Has("find_message"), "inboxstore: dialect %s has no find.sql, which Find requires"),
		errNoEdit:          errUnlessSupported(db, db.Has("edit"), "inboxstore: dialect %s has no edit.sql, which EditDead requires"),
		errNoFailureGroups: errUnlessSupported(db, db.Has("dead_errors"), "inboxstore: dialect %s has no failures.sql, which FailureGroups requires"),
		errNoForget:        errUnlessSupported(db, db.Has("find_message"), "dialect %s needs find.sql"),
		errNoClock:         errUnlessSupported(db, retention.sql.Has("clock"), "dialect %s needs purge.sql"),
	}

	// The rows of insert_stripped exist only to carry the marks of mark_stripped, so a dialect needs both statements.
	if s.eraseSQL.Has("mark_stripped") {
		s.sql.insertStripped = s.eraseSQL.FirstAvailable("insert_stripped")
	}

	return s
}
