// Package sqlqueue leases the rows of a table of messages, and records what became of them. The outbox is one such queue,
// in outbox_messages. The inbox has two for each consumer, in inbox_stored. The statements have the same names in
// outbox.sql and inbox_sqlqueue.sql.
//
//   - claim.go leases rows. claim_scan.go, claim_topics.go and claim_gate.go are its three ways to search for them.
//   - lease.go renews, releases and rejects leased rows, and complete.go finishes those of the outbox.
//   - wake.go tells the engines about rows that have become claimable.
//
// The stores insert and purge the rows, and run the operator's commands.
package sqlqueue

import (
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/queue/cursor"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Queue is the outbox, or one queue of the inbox. It is safe for concurrent use.
//
// It remembers where its claims have stopped. A process must therefore announce new rows to the same Queue from which it
// claims them, or they wait for the next full claim.
type Queue struct {
	db      *sqlrun.Runner
	sql     *statements
	box     storage.Box
	name    string            // of an inbox queue, whose statements see only the rows with that name
	history *activity.History // nil in an inbox queue, because the inbox store records the failures

	cursors    cursor.Set
	wake       chan struct{}
	autocommit autocommitChooser
}

// NewOutbox returns the outbox. db must run outbox.sql. Reject adds its errors to history.
func NewOutbox(db *sqlrun.Runner, history *activity.History) *Queue {
	return &Queue{
		db:      db,
		sql:     chooseStatements(db, storage.Outbox),
		box:     storage.Outbox,
		history: history,
		wake:    make(chan struct{}, 1),
	}
}

// InboxTable is the table of stored messages, which holds the queues of all consumers.
type InboxTable struct {
	db  *sqlrun.Runner
	sql *statements
}

// NewInboxTable returns the table in the database of work. It does not connect to the database.
func NewInboxTable(work *uow.UnitOfWork) *InboxTable {
	db := sqlrun.New(work, "inbox_sqlqueue.sql")
	return &InboxTable{db: db, sql: chooseStatements(db, storage.Inbox)}
}

// Runner returns the runner of the table's statements.
func (t *InboxTable) Runner() *sqlrun.Runner { return t.db }

// Queue returns the named queue. Each result has separate cursors and a separate wake channel. It is cheap enough to be
// called for every message.
func (t *InboxTable) Queue(name string) *Queue {
	return &Queue{db: t.db, sql: t.sql, box: storage.Inbox, name: name, wake: make(chan struct{}, 1)}
}

// IsOutbox reports whether q is the outbox, rather than a queue of the inbox.
func (q *Queue) IsOutbox() bool { return q.box == storage.Outbox }

// Name returns the name of an inbox queue, or "" for the outbox.
func (q *Queue) Name() string { return q.name }

// WithName returns a statement's arguments, with the queue's name appended if q is an inbox queue.
func (q *Queue) WithName(args ...any) []any {
	if q.IsOutbox() {
		return args
	}
	return append(args, q.name)
}

// packageName returns the public package that the errors of q name.
func (q *Queue) packageName() string {
	if q.IsOutbox() {
		return "outboxstore"
	}
	return "inboxstore"
}

// wrap adds the package and the operation to err, which must not be nil.
func (q *Queue) wrap(op string, err error) error {
	return fmt.Errorf("%s: %s: %w", q.packageName(), op, err)
}
