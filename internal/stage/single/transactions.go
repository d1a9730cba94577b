package single

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/cenkalti/backoff/v5"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/txlimit"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// TxConfig mirrors middleware.UnitOfWorkConfig, which documents the fields.
type TxConfig struct {
	Retries              int
	WaitInitial, WaitMax time.Duration
	SpareConnections     int
	Closing              <-chan struct{}
	Joiner               uow.Joiner
	Isolation            sql.IsolationLevel
	Logger               watermill.LoggerAdapter
	Consumer             func(*message.Message) string
}

// SetDefaults fills in the fields that are zero, and makes the logger summarize repeated errors.
func (c *TxConfig) SetDefaults() {
	c.Retries = cmp.Or(c.Retries, 10)
	c.WaitInitial = cmp.Or(c.WaitInitial, time.Second)
	c.WaitMax = cmp.Or(c.WaitMax, 5*time.Second)
	c.Logger = logline.Summarizing(cmp.Or[watermill.LoggerAdapter](c.Logger, logline.Unset{}))
	if c.Consumer == nil {
		c.Consumer = inboxkey.DefaultConsumer
	}
}

const (
	pingTimeout = 5 * time.Second
	// maxLostTransactions is how many times a delivery may lose its transaction while the database is
	// reachable, before the failure is attributed to the handler. A handler that exceeds the
	// server's idle-in-transaction timeout loses its connection every time.
	maxLostTransactions = 3
)

// UnitOfWork returns the stage that runs the handler in a transaction of work; see [Transactions.Run].
func UnitOfWork(work *uow.UnitOfWork, cfg TxConfig) message.HandlerMiddleware {
	return NewTransactions(work, cfg).Wrap
}

// Transactions runs the transactions of one stage, each for one message. Its fields are the state that those
// messages share.
type Transactions struct {
	work        *uow.UnitOfWork
	cfg         TxConfig
	runsHandler bool // see NewBookkeeping
	startGuard  lateStartGuard
	limit       txlimit.Limit

	pooledPing, directPing health.Probe // see respondsPromptly

	isolationChecked atomic.Bool // see checkJoinedIsolation
}

// NewTransactions returns the transactions in which a handler runs.
func NewTransactions(work *uow.UnitOfWork, cfg TxConfig) *Transactions {
	u := NewBookkeeping(work, cfg)
	u.runsHandler = true
	return u
}

// NewBookkeeping returns the short transactions of a stage whose handler runs outside them. The pool's limit on handler
// transactions does not apply to them, and neither does cfg.Isolation.
func NewBookkeeping(work *uow.UnitOfWork, cfg TxConfig) *Transactions {
	cfg.SetDefaults()
	return &Transactions{work: work, cfg: cfg, limit: txlimit.Limit{Logger: cfg.Logger}}
}

// PoolRequest returns the context with which to begin a handler transaction; see [txlimit.Limit.Request].
func (u *Transactions) PoolRequest(ctx context.Context, consumer string, members ...context.Context) *connpool.Request {
	return u.limit.Request(ctx, consumer, u.cfg.SpareConnections, members...)
}

// TxOptions returns the options with which to begin a handler transaction: the isolation level, if one is configured.
func (u *Transactions) TxOptions() []uow.Option {
	if u.cfg.Isolation != sql.LevelDefault {
		return []uow.Option{uow.At(u.cfg.Isolation)}
	}
	return nil
}

// Wrap is the middleware: it runs next in a transaction, and reports the result to the delivery.
func (u *Transactions) Wrap(next message.HandlerFunc) message.HandlerFunc {
	return ReportingResult(func(msg *message.Message) ([]*message.Message, error) {
		return u.Run(msg, nil, next)
	})
}

// Queued is a message that has waited in its stage's queue before it gets a transaction.
type Queued interface {
	// QueuedAt returns when that wait began. It counts as part of the wait for the transaction.
	QueuedAt() time.Time
	// UnblockQueue lets the later messages start, because this one only waits for its timeout.
	UnblockQueue()
}

// Run runs next in the subscriber's transaction if it can join one, and otherwise in a new transaction.
// It repeats a new transaction while the database is unavailable. queued is nil unless msg has waited in a queue.
func (u *Transactions) Run(msg *message.Message, queued Queued, next message.HandlerFunc) ([]*message.Message, error) {
	ctx := msg.Context()
	if u.cfg.Joiner != nil {
		joined, ok := u.cfg.Joiner(ctx)
		if ok {
			return u.handleJoined(msg, joined, markingForeignErrors(u.work, next))
		}

		// The subscriber has no transaction to join, but its package can provide the new one to the handler.
		if joined.Provide != nil {
			next = withProvidedTx(joined.Provide, next)
		}
	}

	r := &txRunner{Transactions: u, ctx: ctx, msg: msg, queued: queued, next: next}
	return r.run()
}

// Repeat is like [Transactions.Run] for a write of the store that has its own transaction. It repeats write after a
// conflict, and while the database is unavailable.
func (u *Transactions) Repeat(msg *message.Message, write func(context.Context) error) error {
	next := func(msg *message.Message) ([]*message.Message, error) { return nil, write(msg.Context()) }

	r := &txRunner{Transactions: u, ctx: msg.Context(), msg: msg, next: next, nextHasOwnTx: true}
	_, err := r.run()
	return err
}

// run calls r.next until it has committed, or has failed for another reason than a conflict or an outage.
func (r *txRunner) run() ([]*message.Message, error) {
	r.asDelivered = delivery.Capture(r.msg)

	succeeded := false
	defer func() {
		r.timeout.Stop()
		if !succeeded {
			r.asDelivered.Restore(r.msg) // retries and dead-lettering need the original message
		}
	}()

	for {
		err := r.runWithConflictRetries()
		if err == nil {
			succeeded = true
			return r.produced, nil
		}

		if err := r.awaitRetry(err); err != nil {
			// Two corrections decide whether the failure counts as an attempt. excuseIfOutage makes a timeout
			// transient, so that it does not count, if the database was unreachable when the time ran out.
			//
			// On MySQL, a statement that an earlier run has canceled can keep running and keep its locks. If this call
			// has only waited for such a lock, trackAbandonedStatement returns the earlier run's error, which counts.
			return nil, r.trackAbandonedStatement(r.timeout.excuseIfOutage(err))
		}
	}
}

// txRunner is the state of one call of [Transactions.Run]. Failures are handled in separate methods, so
// that the frames below the handler stay small.
type txRunner struct {
	*Transactions
	ctx         context.Context
	msg         *message.Message
	queued      Queued // nil unless the message has waited in a queue
	next        message.HandlerFunc
	asDelivered delivery.Snapshot

	nextHasOwnTx bool // see [Transactions.Repeat]

	// These fields describe the latest call of runWithConflictRetries.
	beganAt      time.Time
	runs         int   // the calls of next
	lastConflict error // the conflict that has ended the previous transaction
	produced     []*message.Message

	// These fields describe all calls of runWithConflictRetries.
	reachedHandler bool          // a failed transaction has got past the deduplication; see trackAbandonedStatement
	timeout        *TimeoutWatch // nil until a transaction has begun, and without a time limit

	lostTransactions int                         // see maxLostTransactions
	outageBackoff    *backoff.ExponentialBackOff // allocated only during an outage
}

// runWithConflictRetries handles the message in a transaction, retrying after conflicts. It ignores any transaction
// that r.ctx already carries, because an in-process broker can pass on the publisher's context together with the
// publisher's transaction.
func (r *txRunner) runWithConflictRetries() error {
	defer r.msg.SetContext(r.ctx)
	r.beganAt = time.Now()
	r.runs = 0

	var beginCtx context.Context
	var options []uow.Option
	if r.runsHandler {
		beginCtx = r.PoolRequest(r.ctx, r.cfg.Consumer(r.msg))
		options = r.TxOptions()
	} else {
		// Bookkeeping transactions run no handler, so the pool's limit does not apply to them.
		beginCtx = txmark.OutsideTransaction(r.ctx)
	}

	// This loop retries conflicts and MySQL's lock wait timeouts, each with its own limit. It replaces the option
	// uow.Retry, which would not reveal the error of a commit.
	conflicts := 0
	lockTimeouts := 0
	for {
		var err error
		if r.nextHasOwnTx {
			err = r.runInTx(beginCtx)
		} else {
			err = r.work.Do(beginCtx, r.runInTx, options...)
		}
		if err == nil {
			return nil
		}

		switch {
		case conflicts < r.cfg.Retries && r.work.Class(err) == dialect.Retryable:
			if !timeutil.SleepAfterConflict(r.ctx, conflicts) {
				return errors.Join(r.ctx.Err(), err)
			}
			conflicts++
		case lockTimeouts < min(maxLockWaitRetries, r.cfg.Retries) && r.isRetryableLockTimeout(err):
			// Each retry after a lock wait timeout gets the full number of conflict retries, and their backoff starts
			// again. No delay is added, because the transaction has just waited.
			conflicts = 0
			lockTimeouts++
		default:
			return err
		}

		r.lastConflict = err
	}
}

// runInTx runs the handler in the transaction of ctx, and records the run in r. Before a rerun, it restores the
// message. The first run starts r.timeout, which checks whether the database is reachable if the time limit expires.
func (r *txRunner) runInTx(ctx context.Context) (err error) {
	// The first run does not start if the wait for the transaction has left it too little time. It would time out,
	// which counts as an attempt, whereas ErrTooLateToStart does not. The deferred call tells startGuard how long the
	// run took.
	deadline, hasDeadline := deadlineOf(ctx, r.msg)
	isFirstRunOfHandler := r.runsHandler && r.runs == 0
	if hasDeadline && isFirstRunOfHandler {
		waitingSince := r.beganAt
		if r.queued != nil {
			waitingSince = r.queued.QueuedAt()
		}
		if r.startGuard.isTooLate(r.msg.UUID, waitingSince, deadline) {
			return ErrTooLateToStart
		}
		defer r.startGuard.recordRun(r.msg.UUID, waitingSince, time.Now(), deadline)
	}

	r.runs++
	if r.runs > 1 {
		r.prepareRerun()
	}
	if r.timeout == nil {
		r.timeout = r.WatchTimeout(r.ctx, r.msg)
	}

	r.msg.SetContext(ctx)
	r.produced, err = r.next(r.msg)
	if r.runsHandler {
		err = MarkIfForeign(ctx, r.work, err)
	}
	return failure.OrNack(r.msg, err)
}

// prepareRerun restores the message before the handler runs again after a conflict. It logs only the
// first conflict.
func (r *txRunner) prepareRerun() {
	r.asDelivered.Restore(r.msg)

	const firstRerun = 2
	if r.runs > firstRerun {
		return
	}

	fields := r.logFields(r.msg).Add(watermill.LogFields{"error": inbox.Clean(r.lastConflict.Error(), pipeline.ShortErrorLength)})
	line := WithDeadlockRemedy(logTransactionConflict, r.lastConflict)
	line.LogRepeating(r.cfg.Logger, r.lastConflict, fields)
}

// awaitRetry handles err, the failure of runWithConflictRetries. If the database was unavailable, it waits for the
// backoff and returns nil. Otherwise it returns the delivery's error.
func (r *txRunner) awaitRetry(err error) error {
	ctx := r.ctx
	msg := r.msg

	// The inbox stage runs inside the transaction, so if it has failed, the handler has not run although next was
	// called.
	handlerRan := r.runs > 0 && !isStoreFailure(err)

	// runInTx did not start the handler, because too little time was left. Once the deadline has canceled ctx, the
	// check of canceled below reports that the delivery has expired.
	if r.runs == 0 && errors.Is(err, ErrTooLateToStart) {
		r.awaitTimeout()
	}

	// An inFlightError means that the inbox stage has found another delivery handling the message. Its field nackAfter
	// is how long this delivery should last, including the time that it has already waited for the inbox row.
	var inFlightErr inFlightError
	inFlight := inbox.Transient(err) && errors.As(err, &inFlightErr)
	if handlerRan && !inFlight {
		r.reachedHandler = true // trackAbandonedStatement reads this when the delivery fails
	}

	canceled := ctx.Err() != nil // read once, so that the checks below agree
	if canceled && !handlerRan {
		return r.ReportExpiredBeforeStart(msg, "before the transaction began", err)
	}
	if inFlight {
		// Delay the nack, or the broker would redeliver the message in a tight loop.
		timeutil.Sleep(ctx, inFlightErr.nackAfter-time.Since(r.beganAt), r.cfg.Closing)
		return err
	}

	// Waiting for the database does not help a canceled delivery, an invalid key or undecodable message
	// (failure.IsInvalidMessage), or a transient error that needs a redelivery. An ErrStore is transient too, but it can mean
	// an outage, which backOffIfOutage waits out.
	needsRedelivery := inbox.Transient(err) && !errors.Is(err, inbox.ErrStore)
	if canceled || failure.IsInvalidMessage(err) || needsRedelivery {
		return err
	}

	return r.backOffIfOutage(err, handlerRan)
}

// backOffIfOutage returns nil if err shows an unavailable database or a lost transaction, after it has restored the
// message and waited for the backoff. Otherwise, or if the wait is interrupted, it returns the delivery's error.
func (r *txRunner) backOffIfOutage(err error, handlerRan bool) error {
	unavailable, reachable := r.diagnoseOutage(r.ctx, err)
	if !unavailable {
		return err
	}

	// If the database is reachable, the handler may have caused the loss, for example by staying idle for too long. It
	// would then lose every transaction, so these retries are limited. A failure of the server's disk also leaves the
	// database reachable, but is not the handler's fault.
	handlerMayBeCause := handlerRan && reachable && !dberror.DiskFailure(err)
	if handlerMayBeCause {
		r.lostTransactions++
		if r.lostTransactions >= maxLostTransactions {
			return fmt.Errorf("the transaction was lost %d times although the database is reachable; check the handler for long idle periods, canceled statements and writes that the database does not permit: %w", r.lostTransactions, err)
		}
	}

	if r.outageBackoff == nil {
		r.outageBackoff = backoff.NewExponentialBackOff()
		r.outageBackoff.InitialInterval = r.cfg.WaitInitial
		r.outageBackoff.MaxInterval = r.cfg.WaitMax
		r.outageBackoff.Multiplier = 2
	}

	r.asDelivered.Restore(r.msg)
	if !r.waitDuringOutage(r.ctx, r.msg, r.outageBackoff.NextBackOff(), err) {
		return interruptedByOutage(err)
	}

	return nil
}

// awaitTimeout waits for the deadline of a message that has too little time left to start; see [lateStartGuard].
// The message then times out like any other that is waiting for a transaction.
func (r *txRunner) awaitTimeout() {
	// The messages behind this one in its queue would otherwise time out too.
	if r.queued != nil {
		r.queued.UnblockQueue()
	}

	// The deadline normally cancels r.ctx, which ends the sleep. The extra second lets that cancellation come first.
	// The sleep needs its own limit, because a middleware may have detached r.ctx from HandleTimeout.
	deadline, _ := deadlineOf(r.ctx, r.msg)
	timeutil.Sleep(r.ctx, time.Until(deadline)+time.Second, r.cfg.Closing)
}

// isStoreFailure reports whether the library could not read or write the inbox for this delivery.
func isStoreFailure(err error) bool { return errors.Is(err, inbox.ErrStore) && inbox.Transient(err) }

// maxLockWaitRetries limits the retries after a lock wait timeout. It is low because each wait is long.
const maxLockWaitRetries = 2

// isRetryableLockTimeout reports whether err is a lock wait timeout that should be retried. That applies only to MySQL
// and MariaDB, which Stepwise identifies, because every lock wait there has a timeout by default. On other databases,
// such a timeout is one that the handler chose to set, so it is an ordinary failure.
func (u *Transactions) isRetryableLockTimeout(err error) bool {
	return err != nil && backend.Of(u.work.Dialect()).Stepwise && u.work.Class(err) == dialect.LockTimeout
}

// diagnoseOutage reports whether err was caused by an unavailable database or a lost transaction. reachable
// reports whether the database nevertheless appears to be reachable.
//
// It can ping the database. Both results are true if only this transaction was lost. The handler may have caused that
// loss, so [txRunner.backOffIfOutage] limits such retries. If the inbox stage or the transaction's begin has failed,
// diagnoseOutage assumes an unreachable database without a ping.
func (u *Transactions) diagnoseOutage(ctx context.Context, err error) (unavailable, reachable bool) {
	// txFailed means that an operation of this middleware's transaction has failed, such as its begin or commit. The
	// handler can get the same kind of error from its own calls, which IsApplicationError excludes.
	var op *uow.OpError
	txFailed := errors.As(err, &op) && op.Work == u.work && !pipeline.IsApplicationError(err)

	if isStoreFailure(err) || (txFailed && op.Op == "begin") {
		return true, false // the handler has not run, so it cannot be the cause
	}

	// A timeout that the handler has set itself has closed the connection, perhaps because the database is frozen. The
	// ping at the end of this function would miss a frozen database, because it attributes a timeout of the ping to a
	// busy pool. respondsPromptly can tell the two apart, because it also pings outside the pool.
	if txFailed && wasCanceled(err) && !u.respondsPromptly() {
		return true, false
	}

	// Drivers close the connection of a canceled statement, and bun's driver also that of an aborted transaction. The
	// rollback then fails although the database works. err includes the handler's error, whereas op.Err is only that of
	// the rollback. If the rollback itself was canceled, the general checks below decide.
	if txFailed && op.Op == "rollback" {
		closedByDriver := (wasCanceled(err) || dberror.Aborted(err)) && !wasCanceled(op.Err)
		if closedByDriver && u.RespondsOutsidePool(ctx) {
			return false, true
		}
	}

	lostConnection := txFailed && dialect.Connection(op.Err)
	lost := lostConnection || u.work.Dialect().Classify(err) == dialect.Infrastructure

	pingCtx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()

	// A ping can time out waiting for a connection from a busy pool, which is not an outage.
	pingErr := u.work.Ping(pingCtx)
	reachable = pingErr == nil || errors.Is(pingErr, context.DeadlineExceeded)

	return lost || !reachable, reachable
}

// wasCanceled reports whether err is the result of a timeout or a cancellation.
func wasCanceled(err error) bool {
	const queryCanceled = "57014" // PostgreSQL's query_canceled
	return errors.Is(err, context.DeadlineExceeded) ||
		errors.Is(err, context.Canceled) ||
		introspect.CodeOf(err).SQLState == queryCanceled
}

// RespondsOutsidePool reports whether the database is reachable, even if the pool is full.
//
// A server that rejects the ping because it has too many connections counts as reachable.
func (u *Transactions) RespondsOutsidePool(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(health.BypassPool(ctx), pingTimeout)
	defer cancel()
	err := u.work.Ping(ctx)
	return err == nil || health.AtConnectionLimit(err)
}

// logFields returns the log fields that identify msg. Its key is not known yet, so they contain its UUID.
func (u *Transactions) logFields(msg *message.Message) watermill.LogFields {
	return watermill.LogFields{
		"message_uuid": inbox.Clean(msg.UUID, inbox.MaxID),
		"consumer":     u.cfg.Consumer(msg),
	}
}

// waitDuringOutage logs the outage that err reports, and sleeps for delay. It returns false if the delivery is
// canceled or the shutdown begins first.
func (u *Transactions) waitDuringOutage(ctx context.Context, msg *message.Message, delay time.Duration, err error) bool {
	line := failure.LogDatabaseUnavailable
	if u.work.Class(err) == dialect.Missing {
		line = logTablesMissing
	}
	line.LogRepeating(u.cfg.Logger, err, u.logFields(msg).Add(watermill.LogFields{"next_try_in": delay.String()}))

	return timeutil.Sleep(ctx, delay, u.cfg.Closing)
}
