package outboxstore

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/lostcontext"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// This file contains Append, which inserts messages into the outbox or into an inbox queue. Its steps are in
// dedup_insert.go.
//
// An envelope collides if the insert skips it, because a stored row has its ID or idempotency key. It is then a
// duplicate or a conflict; see dedup_conflict.go.

// sqlDedup appends messages, and detects duplicates and conflicts.
type sqlDedup struct {
	db    *sqlrun.Runner
	sql   dedupStatements
	table *sqlTable
	queue *sqlqueue.Queue // receives the rows, and must be told about them

	tableChecks sync.Map // schema name to tableCheck; see [sqlDedup.isTableUnmodified]
}

// Outcome indicates whether an appended envelope was inserted or was a duplicate.
type Outcome int

const (
	// Enqueued means that a new row was inserted. It becomes visible to other transactions on
	// commit.
	Enqueued Outcome = iota + 1
	// AlreadyEnqueued means that no row was inserted, because the outbox has a message with the same
	// ID or idempotency key. That message may or may not have been published yet.
	AlreadyEnqueued
)

// String returns "enqueued" or "already enqueued".
func (o Outcome) String() string {
	switch o {
	case Enqueued:
		return "enqueued"
	case AlreadyEnqueued:
		return "already enqueued"
	}
	return fmt.Sprintf("Outcome(%d)", int(o))
}

// Result is the result of appending one envelope.
type Result struct {
	Outcome Outcome
	// Envelope is the caller's envelope, with the same Message pointer and any inherited tenant or
	// derived ordering key, if a new row was inserted. Otherwise it is the envelope that was stored
	// earlier.
	Envelope Envelope
	// Seq is the row's sequence number. Rows with the same ordering key are published in Seq order.
	Seq int64
	// Conflict is true if the envelope is a cause of the call's [ErrConflict]. It was not stored, and
	// will not be published.
	Conflict bool

	matchHandle
}

// Append inserts envelopes into the outbox in the unit of work of ctx. It accepts any number of
// envelopes and returns one result for each, in the same order. It returns [uow.ErrNoTransaction]
// if ctx has no unit of work. All envelopes are validated before any is written; see [ErrInvalid].
//
// Append logs a lost context as [Store.Publisher] does, but it also fails in a dry run.
//
// An envelope is a duplicate if the outbox has a message with the same tenant and idempotency key,
// or with the same topic, ID, payload and metadata entry "name". A duplicate is not an error: its
// result is [AlreadyEnqueued] and contains the stored message. The same applies to an envelope that
// duplicates an earlier envelope of the same call.
//
// If a different or canceled message has an envelope's ID, Append returns [ErrConflict] together
// with all results. It has then inserted the other envelopes, and the transaction remains usable.
//
// At Read Committed, a duplicate leaves the transaction usable. At stricter isolation levels, a
// duplicate of a row that was committed after the transaction's snapshot causes a serialization
// failure.
//
// If two transactions append the same message concurrently, the second waits for the first to end,
// for at most [LockWait]. On MySQL, MariaDB and SQLite, the connection's lock timeout applies
// instead.
func (s *Store) Append(ctx context.Context, envelopes ...Envelope) ([]Result, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	if err := rejectOwnMessages(ctx, envelopes); err != nil {
		return nil, err
	}

	results, err := s.dedup.append(ctx, envelopes)
	if err != nil {
		return nil, err
	}

	return results, rejectConflicts(ctx, envelopes, results)
}

// append implements [Store.Append] in the transaction of ctx, but reports conflicts only in its results. If it inserts
// a row, it also registers a commit hook that wakes the forwarders.
func (d *sqlDedup) append(ctx context.Context, given []Envelope) ([]Result, error) {
	if _, err := d.db.Work().Conn(ctx); err != nil { // ctx carries no usable transaction
		lostcontext.RejectIfLost(ctx, d.db.Work(), err)
		return nil, err
	}

	// Apply what the envelopes inherit from the context: a delay of Watermill's delay package, and the tenant of the
	// incoming message. Both must be validated too.
	envelopes := withInheritedTenants(ctx, withDelays(ctx, given))
	if err := d.validateEnvelopes(ctx, envelopes); err != nil {
		return nil, err
	}
	if len(envelopes) == 0 {
		return nil, nil
	}
	if d.queue.IsOutbox() {
		envelopes = withDerivedOrderingKeys(ctx, envelopes)
		d.invalidateOvertakenBuffers(envelopes)
	}

	// Of several envelopes with the same ID or idempotency key, only the first is inserted. resolveRepeats gives the
	// others their results after the loop.
	b := newAppendBatch(given, envelopes, d.queue.IsOutbox())
	remaining := b.uniqueSlots
	for try := 0; len(remaining) > 0; try++ {
		if try == maxInsertAttempts {
			return nil, d.repeatedCollisionError(ctx)
		}

		collided, err := d.insert(ctx, b, remaining)
		if err != nil {
			return nil, fmt.Errorf("outboxstore: append: %w", d.table.explainSeqConflict(err))
		}

		// Read the rows that the envelopes collided with, and judge those envelopes by them. If such a row has
		// since been purged or rolled back, the next iteration inserts the envelope again.
		remaining, err = d.resolveCollisions(ctx, b, collided)
		if err != nil {
			return nil, wrap("append: read duplicate rows", err)
		}
	}
	b.resolveRepeats()

	// Claims resume where the last one stopped, which may be past the new rows when they commit. Move those positions
	// back after the commit, or the rows would wait for the next full claim.
	rewindKeys := keyRewindFunc(d.queue, b.results)
	if err := announceRowsAfterCommit(ctx, d.queue, b.envelopes, b.insertedDueTimes, rewindKeys); err != nil {
		return nil, err
	}

	return b.results, nil
}

// lookUp returns the result that e would get if the table has a message with its ID or idempotency key. Otherwise the
// result has no Outcome. It stores nothing.
func (d *sqlDedup) lookUp(ctx context.Context, e Envelope) (Result, error) {
	given := []Envelope{e}
	b := newAppendBatch(given, given, d.queue.IsOutbox())
	err := d.findKnownRows(ctx, b.wireDedupKeys(b.uniqueSlots), b.recordKnown)
	return b.results[0], wrap("look up a message", err)
}

// validateEnvelopes validates envelopes against the table's limits.
//
// It skips a single inbox message that has a delivery header, the metadata entry in which the inbox records the
// message's origin. ReservedEntry returns the key of that entry, if there is one. The inbox has validated such a
// message before it added the header. A second validation would count the header toward the size limit, and could
// reject a valid message.
func (d *sqlDedup) validateEnvelopes(ctx context.Context, envelopes []Envelope) error {
	singleInboxMessage := !d.queue.IsOutbox() && len(envelopes) == 1 && envelopes[0].Message != nil
	if singleInboxMessage && rowformat.ReservedEntry(d.queue.Name(), envelopes[0].Message) != "" {
		return nil // it has a delivery header, so the inbox has validated it
	}

	return d.table.validateEnvelopes(ctx, envelopes)
}

// AppendTx is like [Store.Append], but uses the caller's transaction tx, such as a *sql.Tx or
// *sqlx.Tx. AppendTx never commits tx. On an error other than [ErrConflict], it rolls back its own
// inserts, and nothing else.
//
// The library cannot observe the caller's commit. On PostgreSQL, notifications wake the forwarders
// if it follows promptly. Otherwise they find the rows by polling.
func (s *Store) AppendTx(ctx context.Context, tx any, envelopes ...Envelope) (results []Result, err error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	if err := rejectOwnMessages(ctx, envelopes); err != nil {
		return nil, err
	}

	err = s.UnitOfWork().Join(ctx, tx, func(ctx context.Context) error {
		results, err = s.dedup.append(ctx, envelopes)
		return err
	})
	if err != nil {
		return nil, err
	}

	return results, rejectConflicts(ctx, envelopes, results)
}

// AppendOwn is like [Store.Append], but uses a new transaction and ignores any transaction in ctx.
// If it returns nil or [ErrConflict], the new rows are committed. It retries after a serialization
// failure or a deadlock.
func (s *Store) AppendOwn(ctx context.Context, envelopes ...Envelope) (results []Result, err error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	if err := rejectOwnMessages(ctx, envelopes); err != nil {
		return nil, err
	}

	err = s.table.db.InNewTxAllowingScans(ctx, func(ctx context.Context) error {
		results, err = s.dedup.append(ctx, envelopes)
		return err
	})
	if err != nil {
		return nil, err
	}

	return results, rejectConflicts(ctx, envelopes, results)
}

// maxInsertAttempts is the maximum number of insert attempts in one Append call. An insert is repeated if
// it collided with a row that disappeared before Append could read that row.
const maxInsertAttempts = 5

// errCollidingRowsDeleted is returned when, maxInsertAttempts times in a row, an insert collided with a row that
// was gone when Append tried to read it.
var errCollidingRowsDeleted = errors.New("outboxstore: append: conflicting rows were repeatedly deleted before they could be read; retry the transaction")
