// Package outboxstore keeps the outbox: messages that are committed together with the work that
// they report, and published afterwards.
//
//	err := work.Do(ctx, func(ctx context.Context) error {
//		// What the handler writes into the database goes here, in the same transaction.
//		placed := message.NewMessageWithContext(ctx, watermill.NewULID(), payload)
//		return outbox.Publisher().Publish("orders_placed", placed)
//	})
//
// [New] makes the outbox in the database of a unit of work; [NewMemory] makes one in the process, for unit tests.
// Messages get into it by [Store.Publisher], a drop-in message.Publisher that stages into the unit of work of the
// message's context, or by [Store.Append], which also says what became of each. A [Forwarder] publishes them once they
// are committed: it leases rows, hands them to the broker's publisher outside of any transaction, and writes the outcome
// back under the lease's receipt. So each is published at least once, and those of one ordering key in order. A router
// runs a forwarder by itself; a program without one makes its own by [NewForwarder].
//
// What the broker has refused too often is dead: [Store.List], [Store.Requeue], [Store.Edit] and [Store.Discard] are for
// operators, and [Store.Find] tells what became of a message. [Store.Purge] deletes what is old.
//
// In the source, each file begins with the part that it belongs to: envelope (a message with its keys and times, and the
// bounds of both), publisher and append (how it is staged), rows (how rows are leased, written back, listed, changed and
// deleted), forwarder (what publishes them) and memory (the same outbox without a database). The parts share store.go,
// store_wake.go and errors.go; queue.go has what package inboxstore needs. Begin with Append in append.go for the way in,
// and with Run in forwarder_run.go for the way out.
package outboxstore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Store keeps outbox rows in a database. It is safe for concurrent use and holds no connection.
// Use one Store a process and database: a commit wakes the forwarders of the Store that staged.
//
// Producers use Publisher, or Append and its sisters AppendTx and AppendOwn. Operators use List, Read, Find, FailureGroups, Stats,
// Requeue, RetryNow, Edit and Discard. Claim, Complete, Release, Renew and Reject are what a [Forwarder] calls.
type Store struct {
	work   *uow.UnitOfWork
	sql    dialect.Queries
	limits limits
	fault  error
	wake   wake
	scan   scans
	queue  *string // the name of a queue within its table; nil: the outbox itself
}

// New makes a store on the database of work. It opens nothing; a fault in the arguments is
// reported by [Store.Validate], by router.New and by the first use.
func New(work *uow.UnitOfWork, opts ...Option) *Store {
	s := &Store{work: work, limits: defaultLimits, wake: newWake()}
	return s.load(opts, "outbox.sql", "failures.sql", "find.sql", "hasten.sql", "edit.sql")
}

// load applies the options and reads the statements.
func (s *Store) load(opts []Option, files ...string) *Store {
	for _, opt := range opts {
		opt(&s.limits)
	}
	if s.fault = s.work.Validate(); s.fault != nil {
		return s
	}
	s.fault, s.sql = s.limits.validate(), dialect.Queries{}
	for _, file := range files {
		queries, err := s.work.Dialect().Load(file)
		if err != nil && s.queue == nil && s.work.Dialect().Name == "memory" {
			err = fmt.Errorf("%w; a unit of work in memory has its outbox by outboxstore.NewMemory", err)
		}
		maps.Copy(s.sql, queries)
		s.fault = errors.Join(s.fault, err)
	}
	return s
}

// Validate reports every fault of the configuration at once. It opens nothing.
func (s *Store) Validate() error {
	switch {
	case s == nil:
		return errors.New("outboxstore: the store is nil; pass outboxstore.New(work)")
	case s.wake == nil:
		return errors.New("outboxstore: the store is a zero value; make it by outboxstore.New(work)")
	}
	return s.fault
}

// UnitOfWork is the unit of work that the store was made on.
func (s *Store) UnitOfWork() *uow.UnitOfWork {
	if s == nil {
		return nil
	}
	return s.work
}

// Wake is signalled when a transaction that appended here has been committed by this process. It
// holds one signal, so a forwarder that is busy misses none.
func (s *Store) Wake() <-chan struct{} {
	if s == nil {
		return nil
	}
	return s.wake
}

// Check asks the database whether the tables are there, with all that this release needs.
func (s *Store) Check(ctx context.Context) error {
	if err := s.Validate(); err != nil {
		return err
	}
	if err := s.work.CheckSchema(ctx, s.sql["version"], s.sql["probe"]); err != nil {
		return fmt.Errorf("outboxstore: %w", err)
	}
	return nil
}

type scanFunc func(dest ...any) error

// rows runs a statement in the transaction of the context and calls each for every row. It reads
// to the end, so that the statement has finished before the next one starts.
func (s *Store) rows(ctx context.Context, name string, args []any, each func(scanFunc) error) (err error) {
	if err := s.Validate(); err != nil {
		return err
	}
	conn, err := s.work.StoreConn(ctx)
	if err != nil {
		return err
	}
	rows, err := conn.Query(ctx, s.sql[name], args...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	var first error
	for rows.Next() {
		if first == nil {
			first = each(rows.Scan)
		}
	}
	return errors.Join(first, rows.Err())
}

// own runs fn in a short transaction of its own, whatever the context carries.
func (s *Store) own(ctx context.Context, fn func(ctx context.Context) error, opts ...uow.Option) error {
	if err := s.Validate(); err != nil {
		return err
	}
	return s.work.Do(uow.Detach(ctx), fn, append(opts, uow.Retry(ownRetries))...)
}

const (
	// ownRetries bounds how often a transaction of the store's own runs anew after a deadlock, a
	// serialization failure or a busy database.
	ownRetries = 5
	// settleTimeout bounds a write that runs to its end although the caller's context has ended.
	settleTimeout = 10 * time.Second
)

// settle is own for writes that must not be lost to a cancellation: what was published is
// published, and a lease that is given back spares the next forwarder a wait.
func (s *Store) settle(ctx context.Context, fn func(ctx context.Context) error, opts ...uow.Option) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	last, bounded := ctx.Value(lastKey{}).(context.Context)
	if bounded {
		defer context.AfterFunc(last, cancel)()
	}
	err := s.own(ctx, fn, opts...)
	if err != nil && bounded && last.Err() != nil {
		return errNoAnswerAtEnd // not that of a context which was cancelled, which means that all is well
	}
	return err
}

var errNoAnswerAtEnd = errors.New("the database has not answered before the forwarder's end")

// lastKey has, in a context, another one with which settle ends after all: that of a forwarder which has been told
// to end and cannot wait for a database that has gone silent.
type lastKey struct{}
