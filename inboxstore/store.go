// Package inboxstore keeps the inbox: the rows by which a consumer recognises a message that comes again, and the messages that it
// delivers itself.
//
// [Store] keeps it in the database of a unit of work, in the handler's own transaction; [Memory]
// keeps it in the process, for unit tests; [Disabled] keeps nothing. A router needs no more than one of them:
//
//	inbox := inboxstore.New(work)
//
// It has three parts, and the names of the files begin with the part:
//
//   - begin: the inbox rows. [Store.TryBegin] inserts the row of a delivery, in the handler's transaction, or finds that the
//     message is a duplicate. This is where to begin reading.
//   - accept and deliver: messages that are stored before they are handled. [Store.Accept], [Webhook] and [NewPublisher] take
//     them, and a [Subscriber] delivers them.
//   - lifecycle, failures, waiting and dead: failed deliveries are counted. Their messages are retried or marked as dead.
//     An operator can replay, edit or discard a dead message: see [Store.ListDead] and [Store.ReplayDead].
//
// The files called store have what concerns all three, such as retention, and those called memory do the same without a database.
package inboxstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// DefaultLockWait bounds how long a delivery waits for another one of the same message.
const DefaultLockWait = 5 * time.Second

// Store keeps inbox rows in a database. It is safe for concurrent use and holds no connection.
type Store struct {
	work        *uow.UnitOfWork
	sql         dialect.Queries
	lockWait    time.Duration
	maxPayload  int
	fault       error
	stored      queues
	subscribed  listeners
	formerNames sync.Map // by consumer, while rows of the former name remain
}

// Option changes a store.
type Option func(*Store)

// LockWait bounds how long a delivery waits while another one of the same message is being
// handled. At least 1 ms; default [DefaultLockWait]. On SQLite the connection's busy timeout is
// the bound instead.
func LockWait(d time.Duration) Option { return func(s *Store) { s.lockWait = d } }

// MaxPayload bounds the payloads of messages that are accepted, in bytes. From 1 to 256 MiB; default
// outboxstore.DefaultMaxPayload, 1 MiB.
func MaxPayload(bytes int) Option { return func(s *Store) { s.maxPayload = bytes } }

// New makes a store on the database of work. It opens nothing; a fault in the arguments is
// reported by [Store.Validate], by router.New and by the first use.
func New(work *uow.UnitOfWork, opts ...Option) *Store {
	s := &Store{work: work, lockWait: DefaultLockWait, maxPayload: outboxstore.DefaultMaxPayload}
	for _, opt := range opts {
		opt(s)
	}
	if s.fault = work.Validate(); s.fault != nil {
		return s
	}
	var err error
	s.sql, err = load(work.Dialect())
	s.fault = errors.Join(err, s.openQueues())
	return s
}

// Validate reports every fault of the configuration at once. It opens nothing.
func (s *Store) Validate() error {
	if s == nil || s.work == nil && s.fault == nil {
		return errNoStore
	}
	return s.fault
}

var errNoStore = errors.New("inboxstore: the store is nil; pass inboxstore.New(work)")

// has reports whether the dialect has a statement that it may do without.
func (s *Store) has(name string) bool { return s != nil && s.sql[name] != "" }

// LockWait is how long TryBegin waits for another delivery of the same message; see the option.
func (s *Store) LockWait() time.Duration {
	if s == nil {
		return 0
	}
	return s.lockWait
}

// UnitOfWork is the unit of work that the store was made on.
func (s *Store) UnitOfWork() *uow.UnitOfWork {
	if s == nil {
		return nil
	}
	return s.work
}

// Check asks the database whether the tables are there, with all that this release needs, whether the
// isolation level of its transactions is one that the inbox has been proved at, whether somebody has changed
// the table in a way that loses messages, and, on SQLite, whether a connection waits for its turn to write.
func (s *Store) Check(ctx context.Context) error {
	if err := s.Validate(); err != nil {
		return err
	}
	if err := s.work.CheckSchema(ctx, s.sql["version"], s.sql["probe"]); err != nil {
		return fmt.Errorf("inboxstore: %w", err)
	}
	var level string
	patience, fault := 1, ""
	err := s.read(ctx, func(ctx context.Context) error {
		_, err := s.row(ctx, "isolation", nil, &level)
		if err == nil && s.has("patience") {
			_, err = s.row(ctx, "patience", nil, &patience)
		}
		if err == nil && s.has("faults") {
			_, err = s.row(ctx, "faults", nil, &fault)
		}
		return err
	})
	switch {
	case err != nil:
		return fmt.Errorf("inboxstore: the isolation level could not be read, is this database one of dialect %s?: %w", s.work.Dialect().Name, err)
	case fault != "":
		return errors.New("inboxstore: the table " + fault)
	case patience <= 0:
		return errors.New("inboxstore: SQLite's busy_timeout is 0, so handlers and the forwarder fail on each other; open it with ?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)")
	case !slices.Contains([]string{"read uncommitted", "read committed", "repeatable read", "serializable"}, level):
		return fmt.Errorf("inboxstore: isolation level %q is unknown; use uow.WithIsolation", inbox.Clean(level, 32))
	}
	return nil
}

// conn gives the transaction of the context.
func (s *Store) conn(ctx context.Context) (uow.Conn, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	return s.work.StoreConn(ctx)
}

// row runs a statement that returns at most one row and scans it.
func (s *Store) row(ctx context.Context, name string, args []any, dest ...any) (found bool, err error) {
	conn, err := s.conn(ctx)
	if err != nil {
		return false, err
	}
	rows, err := conn.Query(ctx, s.sql[name], args...)
	if err != nil {
		return false, err
	}
	return first(rows, dest...)
}

// first scans the first row, if there is one, and closes the rows.
func first(rows uow.Rows, dest ...any) (found bool, err error) {
	defer func() { err = errors.Join(err, rows.Close()) }()
	if found = rows.Next(); found {
		if err := rows.Scan(dest...); err != nil {
			return false, err
		}
		// Reading to the end lets the statement finish before the next one starts.
		for rows.Next() {
			continue
		}
	}
	return found, rows.Err()
}

// exec runs a statement that returns no rows.
func (s *Store) exec(ctx context.Context, name string, args ...any) (int64, error) {
	conn, err := s.conn(ctx)
	if err != nil {
		return 0, err
	}
	return conn.Exec(ctx, s.sql[name], args...)
}

// own runs fn in a transaction of its own, whatever the context carries.
func (s *Store) own(ctx context.Context, fn func(ctx context.Context) error, opts ...uow.Option) error {
	if err := s.Validate(); err != nil {
		return err
	}
	return s.work.Do(uow.Detach(ctx), fn, append(opts, uow.Retry(5))...)
}

// read is own for a function that only reads.
func (s *Store) read(ctx context.Context, fn func(ctx context.Context) error) error {
	return s.own(ctx, fn, uow.ReadOnly())
}

func nullable(text string) any {
	if text == "" {
		return nil
	}
	return text
}

func lockBound(d time.Duration) string { return fmt.Sprintf("%dms", d.Milliseconds()) }
