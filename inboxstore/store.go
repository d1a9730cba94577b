package inboxstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/engine"
	"github.com/watermill-inbox/watermill-inbox/internal/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/purge"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/storeapi"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// DefaultLockWait is the default for the [LockWait] option.
const DefaultLockWait = 5 * time.Second

// Store is an inbox in a SQL database. It is safe for concurrent use and holds no connection
// between calls.
type Store struct {
	work        *uow.UnitOfWork
	transitions transitions
	db          *sqlrun.Runner
	lockWait    time.Duration
	lockWaitArg any                    // lockWait as the argument of a statement
	searchPath  atomic.Pointer[string] // the last search path that begin read, or nil
	maxPayload  int
	configErr   error
	stored      queues
	subscribed  listeners
	observers   observers
	pollers     pollers
	lookups     lookupGroups
	formerNames sync.Map // consumer to former name, while rows with that name remain
	renames     sync.Map // consumer to former name
	optional    optionalFeatures
	protection  protection
	purgeSQL    *sqlrun.Runner
	purges      purge.Series
	handle
}

type handle = storeapi.InboxHandle

// Option configures a [Store].
type Option func(*Store)

// LockWait sets the lock timeout: how long a delivery waits while another delivery of the same
// message is being handled. It must be at least 1 millisecond. On SQLite, the connection's busy
// timeout applies instead.
//
// Defaults to [DefaultLockWait].
func LockWait(d time.Duration) Option { return func(s *Store) { s.lockWait = d } }

// MaxPayload sets the maximum payload size of an accepted message, in bytes. It must be between 1
// byte and 256 MiB.
//
// Defaults to [outboxstore.DefaultMaxPayload], which is 1 MiB.
func MaxPayload(bytes int) Option { return func(s *Store) { s.maxPayload = bytes } }

// New returns a store that uses the database of work. It does not connect to the database. Invalid
// arguments are reported later: by [Store.Validate], by router.New, or when the store is first
// used.
func New(work *uow.UnitOfWork, opts ...Option) *Store {
	s := &Store{work: work, db: sqlrun.New(work, files...), lockWait: DefaultLockWait, maxPayload: outboxstore.DefaultMaxPayload}
	s.transitions = byCopy{s}
	for _, opt := range opts {
		opt(s)
	}
	s.lockWaitArg = lockTimeout(s.lockWait)
	if s.configErr = work.Validate(); s.configErr != nil {
		return s
	}
	s.optional, s.purgeSQL = newOptionalFeatures(work), sqlrun.New(work, purge.File)
	s.handle = storeapi.Inbox{Lanes: sqlLanes{s}, Parts: sqlParts{s}, ReadCopy: s.readCopy, MoveCopy: s.moveCopy, PurgeLag: s.purgeLag, Erase: s.erase}.Handle()
	err := s.db.Err()
	if err != nil {
		err = fmt.Errorf("inboxstore: %w", err)
	}
	if s.has("lock_record") && s.has("postpone") {
		s.transitions = inPlace{s}
	}
	s.configErr = errors.Join(err, s.openQueues())
	return s
}

// Validate returns all configuration problems joined in one error. It does not connect to the
// database.
func (s *Store) Validate() error {
	if s == nil || s.work == nil && s.configErr == nil {
		return errNoStore
	}
	return s.configErr
}

var errNoStore = errors.New("inboxstore: the store is nil; pass inboxstore.New(work)")

// has reports whether the dialect defines the optional statement name.
func (s *Store) has(name string) bool { return s != nil && s.db != nil && s.db.Has(name) }

// LockWait returns how long [Store.TryBegin] waits for another delivery of the same message. The
// [LockWait] option sets this timeout.
func (s *Store) LockWait() time.Duration {
	if s == nil {
		return 0
	}
	return s.lockWait
}

// UnitOfWork returns the unit of work that was passed to [New].
func (s *Store) UnitOfWork() *uow.UnitOfWork {
	if s == nil {
		return nil
	}
	return s.work
}

// Check verifies that the database is ready for the inbox. It returns an error if:
//   - the tables are missing, or their schema is too old for this release;
//   - the transaction isolation level is not one that the inbox supports;
//   - it detects a change to the inbox table that would lose or repeat messages; or
//   - the database is SQLite and its busy timeout is 0.
func (s *Store) Check(ctx context.Context) error {
	if err := s.Validate(); err != nil {
		return err
	}
	if err := s.work.CheckSchema(ctx, s.db.Text("version"), s.db.Text("probe")); err != nil {
		return fmt.Errorf("inboxstore: %w", err)
	}
	var level string
	busyTimeout, problem := 1, ""
	err := s.runner().Read(ctx, func(ctx context.Context) error {
		_, err := s.runner().Row(ctx, "isolation", nil, &level)
		if err == nil && s.has("patience") {
			_, err = s.runner().Row(ctx, "patience", nil, &busyTimeout)
		}
		if err == nil && s.has("faults") {
			_, err = s.runner().Row(ctx, "faults", nil, &problem)
		}
		return err
	})
	switch {
	case err != nil:
		err = engine.Explain(ctx, s.work.Dialect(), s.readText, err)
		return fmt.Errorf("inboxstore: cannot read the isolation level or table settings; check that the database matches dialect %s: %w", s.work.Dialect().Name, err)
	case problem != "":
		return errors.New("inboxstore: the table " + problem)
	case busyTimeout <= 0:
		return errors.New("inboxstore: SQLite's busy_timeout is 0, so concurrent writes fail instead of waiting for the lock; open the database with ?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)")
	case !slices.Contains([]string{"read uncommitted", "read committed", "repeatable read", "serializable"}, level):
		return fmt.Errorf("inboxstore: isolation level %q is unknown; set a supported level with UnitOfWork.WithIsolation", inbox.Clean(level, 32))
	}
	return nil
}

// readText is an [engine.Reader].
func (s *Store) readText(ctx context.Context, query string, text *string) error {
	return s.work.Do(uow.Detach(ctx), func(ctx context.Context) error {
		conn, err := s.work.Conn(ctx)
		if err != nil {
			return err
		}
		rows, err := conn.Query(ctx, query)
		if err != nil {
			return err
		}
		return sqlrows.Each(rows, func(scan sqlrows.Scan) error { return scan(text) })
	}, uow.ReadOnly())
}

func nullable(text string) any {
	if text == "" {
		return nil
	}
	return text
}

func lockTimeout(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) + "ms" }

// files lists the SQL files that the store loads from a dialect.
var files = []string{
	"inbox.sql", "batch.sql", "leased.sql", "fence.sql", "dead.sql", "retry.sql", "consumer.sql", "find.sql", "failures.sql", "edit.sql",
	"lifecycle.sql", "bulk.sql", "poll.sql", "backlog.sql",
}

// optionalFeatures holds the features that need the tables of migration 3 or later.
type optionalFeatures struct {
	history *activity.History
	routers *activity.Routers
	states  *msgstate.Reader

	pauses  *pauses.Table
	cancel  *optional.Feature
	erase   *optional.Feature
	forget  *optional.Feature
	grace   *optional.Feature
	sweeper *optional.Sweeper

	expiries *expiries
}

func newOptionalFeatures(work *uow.UnitOfWork) optionalFeatures {
	return optionalFeatures{
		history: activity.NewHistory(work, optional.Inbox),
		routers: activity.NewRouters(work),
		states:  msgstate.NewReader(work, optional.Inbox),

		pauses:  pauses.NewTable(work, optional.Inbox),
		cancel:  optional.New(work, "inbox_cancel.sql"),
		erase:   optional.New(work, "inbox_erase.sql"),
		forget:  optional.New(work, "inbox_forget.sql"),
		grace:   optional.New(work, "failures.sql"),
		sweeper: new(optional.Sweeper),

		expiries: newExpiries(work),
	}
}

// runner returns the store's runner. For an invalid store, it returns a runner whose statements fail.
func (s *Store) runner() *sqlrun.Runner {
	if err := s.Validate(); err != nil {
		return sqlrun.Failed(err)
	}
	return s.db
}
