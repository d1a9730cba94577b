package outboxstore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/erasure"
	"github.com/watermill-inbox/watermill-inbox/internal/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/purge"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/storeapi"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/cursor"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Store is an outbox in a database. It is safe for concurrent use and holds no connection between
// calls.
//
// Use one Store per process and database, because a commit directly wakes only the forwarders of
// the Store that appended the messages. Other forwarders rely on notifications or polling; see
// [uow.UnitOfWork.WithNotifications].
//
// Producers use Publisher, Append, AppendTx or AppendOwn. Operators use List, Read, Find,
// FailureGroups, Stats, Requeue, RetryNow, Edit and Discard. A [Forwarder] calls Claim, Complete,
// Release, Renew and Reject.
type Store struct {
	work    *uow.UnitOfWork
	db      *sqlrun.Runner
	limits  limits
	fault   error
	wake    wake
	cursors cursor.Set
	queue   *string // the name of the inbox queue within its table; nil for the outbox

	optional optionalFeatures
	purgeSQL *sqlrun.Runner // nil in an inbox queue
	purges   purge.Series
	handle

	tableChecks sync.Map // schema name to tableCheck
}

type handle = storeapi.OutboxHandle

// New returns an outbox in the database of work. It does not connect to the database. Invalid
// arguments are reported by [Store.Validate], by router.New and on first use.
func New(work *uow.UnitOfWork, opts ...Option) *Store {
	s := &Store{work: work, limits: defaultLimits, wake: newWake(), optional: newOptionalFeatures(work)}
	s.purgeSQL = sqlrun.New(work, purge.File)
	s.handle = storeapi.Outbox{PurgeLag: s.purgeLag, Erase: &erasure.Outbox{Store: s, ReadSources: s.readSources}}.Handle()
	return s.load(opts, "outbox.sql", "failures.sql", "find.sql", "hasten.sql", "edit.sql")
}

// load applies the options and loads the SQL statements from the dialect's files.
func (s *Store) load(opts []Option, files ...string) *Store {
	for _, opt := range opts {
		opt(&s.limits)
	}
	s.db = sqlrun.New(s.work, files...)
	if s.fault = s.work.Validate(); s.fault != nil {
		return s
	}
	err := s.db.Err()
	if err != nil && s.queue == nil && s.work.Dialect().Name == "memory" {
		err = fmt.Errorf("%w; use outboxstore.NewMemory with an in-memory unit of work", err)
	}
	s.fault = errors.Join(s.limits.validate(), err)
	return s
}

// Validate returns all configuration errors, joined. It does not connect to the database.
func (s *Store) Validate() error {
	switch {
	case s == nil:
		return errors.New("outboxstore: the store is nil; pass outboxstore.New(work)")
	case s.wake == nil:
		return errors.New("outboxstore: the store is a zero value; create it with outboxstore.New(work)")
	}
	return s.fault
}

// UnitOfWork returns the unit of work that the store was created with.
func (s *Store) UnitOfWork() *uow.UnitOfWork {
	if s == nil {
		return nil
	}
	return s.work
}

// Wake returns a channel that is signaled when rows may have become due, such as after Requeue or
// after the commit of an Append on this Store. Commits of joined transactions (see
// [Store.AppendTx]) are not signaled. The channel buffers one signal, so a busy forwarder does not
// miss a wakeup.
func (s *Store) Wake() <-chan struct{} {
	if s == nil {
		return nil
	}
	return s.wake
}

// Check verifies that the database has the schema version, tables and columns that this release
// requires.
func (s *Store) Check(ctx context.Context) error {
	if err := s.Validate(); err != nil {
		return err
	}
	if err := s.work.CheckSchema(ctx, s.db.Text("version"), s.db.Text("probe")); err != nil {
		return fmt.Errorf("outboxstore: %w", err)
	}
	return nil
}

type scanFunc = sqlrows.Scan

const (
	// settleTimeout is the timeout for a write that ignores the cancellation of the caller's
	// context.
	settleTimeout = 10 * time.Second
)

// settle runs fn in a new transaction and ignores the cancellation of ctx. It is used to record
// publish results, which must be written even during shutdown. A message whose publication is not
// recorded is published again, and a lease that is not released blocks its row until it expires.
// Canceling abort, which may be nil, ends the write.
func (s *Store) settle(ctx, abort context.Context, fn func(ctx context.Context) error, opts ...uow.Option) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	if abort != nil {
		defer context.AfterFunc(abort, cancel)()
	}
	err := s.runner().Own(ctx, fn, opts...)
	if err != nil && abort != nil && abort.Err() != nil {
		return errShutdownTimeout // callers would mistake context.Canceled for a clean shutdown
	}
	return err
}

var errShutdownTimeout = errors.New("the database did not respond before the forwarder's shutdown deadline")

// optionalFeatures holds the features that need the tables of migration 3, 7 or 8. Its fields are nil in
// an inbox queue.
type optionalFeatures struct {
	history *activity.History
	states  *msgstate.Reader

	pauses  *pauses.Table
	cancel  *optional.Feature
	erase   *optional.Feature
	sweeper *optional.Sweeper

	unclassified        *optional.Feature
	unclassifiedSweeper *optional.Sweeper
	errors              *activity.PublishErrors
}

func newOptionalFeatures(work *uow.UnitOfWork) optionalFeatures {
	return optionalFeatures{
		history: activity.NewHistory(work, optional.Outbox),
		states:  msgstate.NewReader(work, optional.Outbox),

		pauses:  pauses.NewTable(work, optional.Outbox),
		cancel:  optional.New(work, "outbox_cancel.sql"),
		erase:   optional.New(work, "outbox_erase.sql"),
		sweeper: new(optional.Sweeper),

		unclassified:        optional.New(work, "outbox_unclassified.sql"),
		unclassifiedSweeper: new(optional.Sweeper),
		errors:              activity.NewPublishErrors(work),
	}
}

// validateOutbox is like Validate, but also fails for an inbox queue.
func (s *Store) validateOutbox() error {
	if err := s.Validate(); err != nil || s.queue == nil {
		return err
	}
	return fmt.Errorf("outboxstore: %w for an inbox queue; call the method of the inbox store", errors.ErrUnsupported)
}

// runner returns the store's runner. For an invalid store, it returns a runner whose statements fail.
func (s *Store) runner() *sqlrun.Runner {
	if err := s.Validate(); err != nil {
		return sqlrun.Failed(err)
	}
	return s.db
}
