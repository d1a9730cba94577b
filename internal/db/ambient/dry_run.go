package ambient

import (
	"context"
	"database/sql"
	"errors"
	"regexp"
	"sync"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/db/mysqlserver"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// This file implements uow.DryRun, with which an application finds out what an ambient database would change before it
// relies on one. Every call still runs on the pool. An Observer sees each call, and logs a warning if the call would
// fail or behave differently in the transaction of its unit of work.

// DryRunUnit describes a unit of work during a dry run, in which the ambient database sends no call to its transaction.
type DryRunUnit struct {
	// Reporter sends warnings to the router's logger. It is nil outside a handler.
	Reporter connpool.Reporter
	// Level is the configured isolation level.
	Level sql.IsolationLevel

	// MySQL is set if the database is MySQL, on which a unit of work rejects some further statements.
	MySQL bool

	// Transfers counts the open batches and running copies of native pgx. In a unit of work, each would occupy the
	// only connection, so a statement that runs while the count is positive would be rejected.
	Transfers *atomic.Int32
	// Conflicts reports whether err requires a new transaction, as a serialization failure or a deadlock does.
	Conflicts func(err error) bool
	// AfterSuccess calls fn if the unit of work succeeds, and so does every nested Do that is open now.
	AfterSuccess func(fn func())
}

// Observer logs how a call that a dry run leaves on the pool would differ in its unit of work. It never
// blocks or fails that call. The methods of a nil Observer log nothing.
type Observer struct {
	ctx  context.Context
	unit DryRunUnit
	log  Logger
	site string // where the application made the call
	inTx bool   // the call runs in a transaction that the application's repository has begun itself

	recordWrite func() // is called before each statement that is not a read
	silent      bool   // the call lacks the context of its unit of work, and only that is logged

	committed atomic.Bool // the call was a Begin, and Commit has followed
}

// NewObserver returns the observer for the current call. The first call on a pool also logs that the writes of a dry
// run are not atomic.
func NewObserver(ctx context.Context, log Logger, unit DryRunUnit, recordWrite func()) *Observer {
	log.reporter = unit.Reporter
	log.warnOnce(ctx, logNotAtomic, "", nil)
	return &Observer{ctx: ctx, unit: unit, log: log, site: introspect.CallSite(), recordWrite: recordWrite}
}

// newLostContextObserver returns the observer for a call that cannot reach its unit of work. It records the call's
// writes for the calling goroutine, and logs nothing.
func newLostContextObserver(ctx context.Context) *Observer {
	unknown := DryRunUnit{
		Transfers:    new(atomic.Int32),
		Conflicts:    func(error) bool { return false },
		AfterSuccess: func(func()) {},
	}
	return &Observer{ctx: ctx, unit: unknown, recordWrite: RecordDryRunCall, silent: true}
}

// ForCallInTx returns the observer for a call in the repository's own transaction, whose Begin was observed by o.
func (o *Observer) ForCallInTx(ctx context.Context) *Observer {
	if o == nil {
		return nil
	}
	return &Observer{ctx: ctx, unit: o.unit, log: o.log, site: introspect.CallSite(), inTx: true, recordWrite: o.recordWrite, silent: o.silent}
}

// warn logs line, unless the pool has already logged that event for o's call site. cause may be nil.
func (o *Observer) warn(line logline.Advisory, cause error) {
	if !o.silent {
		o.log.warnOnce(o.ctx, line, o.site, cause)
	}
}

// ErrBusy is the error for a statement during a batch or copy of native pgx.
var ErrBusy = errors.New("pgxuow: the transaction is busy with SendBatch or CopyFrom; close the batch results or finish the copy before the next statement")

// setsIsolation matches a statement that asks for a level above Read Committed.
var setsIsolation = regexp.MustCompile(`(?i)^\s*SET\s+TRANSACTION\s+ISOLATION\s+LEVEL\s+(REPEATABLE|SERIALIZABLE)`)

var (
	// beginsWithCTE matches a statement whose first keyword is WITH, after any comments.
	beginsWithCTE = regexp.MustCompile(`(?is)^(\s|\(|--[^\n]*\n|/\*.*?\*/)*WITH\b`)
	// changesRows matches the keywords with which such a statement can write.
	changesRows = regexp.MustCompile(`(?i)\b(INSERT|UPDATE|DELETE|MERGE|INTO)\b`)
)

// onlyReads reports whether query is a [Read], or would be one without its WITH clause.
func onlyReads(query string, returnsRows bool) bool {
	if Classify(query, returnsRows).Kind == Read {
		return true
	}
	return returnsRows && beginsWithCTE.MatchString(query) && !changesRows.MatchString(query)
}

// Statement logs a statement that a unit of work would reject, or whose isolation level it would ignore. It also
// records a write. returnsRows is as for [Classify].
func (o *Observer) Statement(query string, returnsRows bool) {
	if o == nil {
		return
	}

	// Later messages commit separately, like the write. After a read, that would send a message for each failed run.
	if !onlyReads(query, returnsRows) {
		o.recordWrite()
	}

	switch {
	case o.unit.Transfers.Load() > 0:
		o.warn(logRejected, ErrBusy)
	case Classify(query, returnsRows).Kind == TransactionControl:
		o.warn(logRejected, errTransactionControl)
	case setsIsolation.MatchString(query):
		o.warn(logIsolation, nil)
	case o.unit.MySQL:
		if err := mysqlserver.RejectInUnitOfWork(mysqlserver.FirstWords(query), query); err != nil {
			o.warn(logRejected, err)
		}
	}
}

// Copy records the write of a pgx copy, which has no statement.
func (o *Observer) Copy() {
	if o != nil {
		o.recordWrite()
	}
}

// BeginTransfer counts a pgx batch or copy as open until end is called. In a unit of work, the transfer would occupy
// the only connection for that time, so BeginTransfer logs a warning if another one is already open.
func (o *Observer) BeginTransfer() (end func()) {
	if o == nil {
		return func() {}
	}
	if o.unit.Transfers.Add(1) > 1 {
		o.warn(logRejected, ErrBusy)
	}
	return sync.OnceFunc(func() { o.unit.Transfers.Add(-1) })
}

// Result returns err, the error of a statement or its rows. It logs an error that the unit of work could not survive.
func (o *Observer) Result(err error) error {
	if o == nil || err == nil {
		return err
	}

	// On the pool, a cancellation affects only this call. In a unit of work, it would fail that whole unit.
	if o.ctx.Err() != nil {
		o.warn(logCanceled, err)
		return err
	}

	// In a unit of work, the repository's own transaction would be a savepoint, so a failure in it would not abort the
	// unit. After a conflict, the unit of work would only be retried.
	wouldAbortUnit := !o.inTx && abortsPostgresTx(err) && !o.unit.Conflicts(err)
	if wouldAbortUnit {
		// The warning waits for the outcome. If the handler fails because of err, an aborted transaction changes
		// nothing. Only a handler that tolerates err and succeeds would behave differently.
		o.unit.AfterSuccess(func() { o.warn(logErrorTolerated, err) })
	}
	return err
}

// RowsClosedEarly is called when a query's rows are closed before their end. It logs a warning if the query's context
// is canceled. The cancellation would fail the unit of work, but Close returns no error for it, so Result would not
// otherwise see it.
func (o *Observer) RowsClosedEarly() {
	if o != nil {
		_ = o.Result(o.ctx.Err())
	}
}

// Begin is called when the repository has begun a transaction. It logs a differing isolation level now, and
// a missing Commit when the unit of work succeeds.
func (o *Observer) Begin(level sql.IsolationLevel) {
	if o == nil {
		return
	}

	// Inside a unit of work, the transaction would be a savepoint with the level of that unit. The default and weaker
	// levels count as Read Committed. A unit with a stricter level is a difference too: its statements read an old
	// snapshot, so taking a lock no longer lets the next statement see the latest rows.
	if max(level, sql.LevelReadCommitted) != max(o.unit.Level, sql.LevelReadCommitted) {
		o.warn(logIsolation, nil)
	}

	o.unit.AfterSuccess(func() {
		if !o.committed.Load() {
			o.warn(logRollback, nil)
		}
	})
}

// Commit is called when the repository commits the transaction that Begin announced. It warns that this commit would
// only release a savepoint, and suppresses Begin's warning about a missing Commit.
func (o *Observer) Commit() {
	if o != nil {
		o.committed.Store(true)

		// ForCallInTx makes the warning name the call site of Commit instead of that of Begin.
		o.ForCallInTx(o.ctx).warn(logCommit, nil)
	}
}
