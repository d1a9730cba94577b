package pipeline

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A watermill-sql subscriber delivers each message inside a database transaction, which it commits after the ack. The
// application gets that transaction from the message's context, with watermill-sql's TxFromContext. A handler "joins"
// the transaction if its unit of work, including its inbox row, runs inside it.
//
// This file detects a delivery that uses the transaction without having joined it. A "watch" is a [txWatch]: a wrapper
// around the message's context, which sees every lookup of a value.

// ErrRolledBack marks a delivery whose subscriber's transaction was rolled back completely, not just
// to a savepoint.
var ErrRolledBack = errors.New("the joined transaction was rolled back; the subscriber will begin a new transaction")

// ErrNeedsJoiner fails a delivery whose handler uses watermill-sql's transaction and cannot join it.
var ErrNeedsJoiner = errors.New("the handler uses watermill-sql's transaction (TxFromContext), but its inbox row would commit separately, so a crash could lose its writes; " +
	"set Joiner to wmsqlv4.Joiner for watermill-sql/v4, or to wmsqluow.Joiner for v3, and use the subscriber's database for the unit of work")

// SubscriberTx keeps a handler with an inbox from writing to a watermill-sql transaction that it has not joined. The
// inbox row would commit before those writes. A crash between the two commits would lose the writes, and the inbox
// would then skip the redelivery as a duplicate.
//
// Only a lookup in the context shows that a handler uses that transaction. SubscriberTx rolls the transaction back
// before the lookup returns, and interrupts the delivery. The subscriber can then record no ack, so it redelivers the
// message. All deliveries of a handler share one SubscriberTx.
type SubscriberTx struct {
	// Joiner is the application's Joiner, or nil.
	Joiner uow.Joiner
	// OnUse decides what follows a delivery that was interrupted for using the transaction. It is called after the
	// rollback, with the rolled-back transaction; tx is nil unless the subscriber uses database/sql.
	//
	// If OnUse returns true, later deliveries join the subscriber's transaction, so the redelivery can succeed. Package
	// router returns true only if tx comes from the pool of the unit of work, and otherwise stops the handler. If OnUse
	// is nil or returns false, the delivery fails with [ErrNeedsJoiner].
	OnUse func(tx *sql.Tx) (join bool)
	// OnMissing, if set, is called if TxFromContext finds no transaction in ctx. That happens if the inbox delivers the
	// message, for example after a replay. The delivery continues. Package router uses the call to log that the handler
	// needs a Joiner, which supplies a transaction for such messages.
	OnMissing func(ctx context.Context)
	// TxTypeUnknown is set by package router if it cannot recognize the transaction's type, as may happen with a new
	// version of watermill-sql. Reading any context value of watermill-sql then counts as a use of the transaction.
	TxTypeUnknown atomic.Bool

	// txContextKey is the context key of watermill-sql's transaction. It is set once OnUse has returned true, and lets
	// Join find the transaction without a Joiner.
	txContextKey atomic.Value

	// lastInterruptedUUID is the UUID of the last message that was interrupted inside [SubscriberTx.interruptOnTxUse],
	// which recognizes the redelivery by it.
	lastInterruptedUUID atomic.Value
}

// Joins reports whether deliveries run in the subscriber's transaction.
func (s *SubscriberTx) Joins() bool { return s.Joiner != nil || s.txContextKey.Load() != nil }

// Join is the [uow.Joiner] of the handler. It finds the subscriber's transaction in ctx with the application's Joiner,
// or else with the context key that an interrupted delivery has revealed. If that search fails, Join also makes the
// watch of ctx interrupt the delivery at any later use of the transaction.
func (s *SubscriberTx) Join(ctx context.Context) (with uow.Joined, found bool) {
	key := s.txContextKey.Load()

	switch {
	case s.Joiner != nil:
		with, found = s.Joiner(ctx)
	case key != nil:
		if tx := introspect.StandardTx(ctx.Value(key)); tx != nil {
			with = uow.Joined{Tx: tx, Abandon: tx.Rollback}
			found = true
		}
	default:
		return uow.Joined{}, false
	}

	// The watch began disabled, because the delivery was expected to join. But a Joiner for another major version of
	// watermill-sql finds nothing, although the handler can still get the transaction. Enable the watch for that case.
	// The watch returns itself for the key s; see [txWatch.Value].
	if w, ok := ctx.Value(s).(*txWatch); ok && !found {
		w.interruptOnUse.Store(true)
	}

	return with, found
}

// Interruption returns an error if the delivery of ctx was interrupted for using the transaction. Call it before and
// after the handler, inside the handler's own transaction. The handler may ignore the errors of its statements and
// return nil, and its inbox row must not commit then. s may be nil.
func (s *SubscriberTx) Interruption(ctx context.Context) error {
	if s == nil {
		return nil
	}

	if w, ok := ctx.Value(s).(*txWatch); ok {
		if err := w.interruption.Load(); err != nil {
			// The interruption is not the handler's failure. The mark keeps the error from counting as an attempt after
			// it has passed through the application's code.
			return MarkAsLibraryError(*err)
		}
	}

	return nil
}

// WatchDecorators adds a watch to the context of msg before Watermill's subscriber decorators run. A decorator could
// look up the transaction and pass it to the handler, and [SubscriberTx.interruptOnTxUse] begins too late to see that
// lookup.
func (s *SubscriberTx) WatchDecorators(msg *message.Message) { s.startWatch(msg) }

// startWatch wraps the context of msg in a new txWatch. If deliveries join the transaction, using it is safe, so the
// watch begins disabled.
func (s *SubscriberTx) startWatch(msg *message.Message) *txWatch {
	w := &txWatch{Context: msg.Context(), owner: s}
	w.interruptOnUse.Store(!s.Joins())
	msg.SetContext(w)
	return w
}

// interruptOnTxUse is the stage that adds a watch to the message's context while the inner stages run. If the delivery
// has used the transaction, the stage returns the interruption, whatever the inner stages have returned. It runs
// outside the application's middlewares, because they can use the transaction too, or drop the error.
func (s *SubscriberTx) interruptOnTxUse(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		// Disable the watch from WatchDecorators, which the new watch replaces. If a decorator has already used the
		// transaction, that transaction is rolled back, so the handler must not run.
		if decoratorWatch, ok := msg.Context().Value(s).(*txWatch); ok {
			decoratorWatch.interruptOnUse.Store(false)
			if interrupted := decoratorWatch.interruption.Load(); interrupted != nil {
				return nil, *interrupted
			}
		}

		id := msg.UUID
		w := s.startWatch(msg)
		if last, ok := s.lastInterruptedUUID.Load().(string); ok && last == id {
			// This is the redelivery of an interrupted message, which the application's middlewares have already seen.
			// A middleware that deduplicates would now ack it without calling the handler. MarkPassedOn makes
			// middleware.Attempts treat such an ack as a failure, so that the unprocessed message is not lost.
			delivery.FromContext(w).MarkPassedOn()
		}

		produced, err := next(msg)

		// After the ack, the subscriber uses its transaction again. A context derived from w can outlive this stage, so
		// disable the watch, or a later lookup would roll the transaction back.
		w.interruptOnUse.Store(false)
		msg.SetContext(w.Context)

		if interrupted := w.interruption.Load(); interrupted != nil {
			s.lastInterruptedUUID.Store(id)
			return nil, *interrupted
		}

		return produced, err
	}
}

// txWatch is a message's context that notices calls of watermill-sql's TxFromContext.
type txWatch struct {
	context.Context
	owner          *SubscriberTx
	interruptOnUse atomic.Bool           // the delivery has not joined the transaction, so a use must interrupt it
	firstUse       sync.Once             // only the first use interrupts
	interruption   atomic.Pointer[error] // set once the delivery is interrupted
}

// Value returns the values of the parent context. While interruptOnUse is set, a lookup has side effects: finding the
// subscriber's transaction rolls it back and interrupts the delivery, and finding none calls OnMissing.
//
// The *SubscriberTx is the key under which the watch returns itself, so that the owner finds it in derived contexts.
func (w *txWatch) Value(key any) any {
	if key == any(w.owner) {
		return w
	}

	value := w.Context.Value(key)

	// Ignore a value that cannot be the transaction, unless its type cannot be recognized. A nil value is
	// not ignored, because it can be the result of a TxFromContext that has found no transaction.
	_, isTx := value.(rollbacker)
	unrelated := !isTx && value != nil && !w.owner.TxTypeUnknown.Load()
	if unrelated || !w.interruptOnUse.Load() {
		return value
	}

	if value != nil {
		w.interruptIfSubscriberTx(key, value)
	} else if w.owner.OnMissing != nil && introspect.IsSQLTxKey(key) {
		w.owner.OnMissing(w.Context)
	}

	return value
}

// interruptIfSubscriberTx interrupts the delivery if value is the subscriber's transaction. A wrapper around the
// subscriber can have stored that transaction under another key. For a key that is not watermill-sql's,
// interruptIfSubscriberTx therefore compares value with the transaction under watermill-sql's own key, and ignores any
// other transaction.
func (w *txWatch) interruptIfSubscriberTx(key, value any) {
	if !introspect.IsSQLTxKey(key) {
		var noAncestor context.Context // search the whole context
		key = introspect.SQLTxKey(w.Context, noAncestor)
		if key == nil || !introspect.SameTx(value, w.Context.Value(key)) {
			return
		}
	}

	tx, _ := w.Context.Value(key).(rollbacker)
	w.firstUse.Do(func() { w.rollBackAndInterrupt(key, tx) })
}

// rollbacker matches the transactions of watermill-sql, whose type depends on its version and driver.
type rollbacker interface{ Rollback() error }

// rollBackAndInterrupt rolls back tx, the value of key, and records the error that ends the delivery. It also calls
// OnUse, and if that returns true, stores key in the owner, so that all later deliveries join their transaction. tx is
// nil if the transaction has an unknown type.
func (w *txWatch) rollBackAndInterrupt(key any, tx rollbacker) {
	// At the ack deadline, the subscriber cancels the context and ends the transaction itself, so a rollback here could
	// run concurrently with its own. A database/sql transaction allows that, but a pgx transaction does not. StandardTx
	// returns nil for the latter, which is rolled back only while the context is not canceled.
	standardTx := introspect.StandardTx(tx)
	safeToRollBack := standardTx != nil || (tx != nil && w.Err() == nil)
	if safeToRollBack {
		_ = tx.Rollback() // even a failed rollback leaves the transaction unusable, which is the goal
	}

	cause := ErrNeedsJoiner
	if w.owner.OnUse != nil && w.owner.OnUse(standardTx) {
		w.owner.txContextKey.Store(key) // later deliveries join the transaction
		cause = ErrRolledBack
	}

	err := fmt.Errorf("%w: %w", inbox.ErrInterrupted, cause)
	w.interruption.Store(&err)
}
