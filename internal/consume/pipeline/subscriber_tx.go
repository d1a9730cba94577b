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
	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// ErrRolledBack marks a delivery whose subscriber's transaction was rolled back completely, not just
// to a savepoint.
var ErrRolledBack = errors.New("the joined transaction was rolled back; the subscriber will begin a new transaction")

// ErrNeedsJoiner fails a delivery whose handler uses watermill-sql's transaction and cannot join it.
var ErrNeedsJoiner = errors.New("the handler uses watermill-sql's transaction (TxFromContext), but its inbox row would commit separately, so a crash could lose its writes; " +
	"set Joiner to wmsqlv4.Joiner for watermill-sql/v4, or to wmsqluow.Joiner for v3, and use the subscriber's database for the unit of work")

// SubscriberTx keeps a handler with an inbox from writing to a watermill-sql transaction that it has
// not joined. The inbox row would commit before those writes, so the redelivery after a crash would
// be skipped.
//
// Only a lookup in the context shows that a handler uses that transaction. SubscriberTx rolls the
// transaction back before the lookup returns, and interrupts the delivery. The subscriber can then
// record no ack, so it redelivers the message.
type SubscriberTx struct {
	// Joiner is the application's Joiner, or nil.
	Joiner uow.Joiner
	// OnUse is called after the rollback, and reports whether later deliveries join the subscriber's
	// transaction. tx is nil unless the subscriber uses database/sql. If OnUse is nil, they do not.
	OnUse func(tx *sql.Tx) (join bool)
	// OnMissing, if set, is called if TxFromContext finds no transaction in ctx.
	OnMissing func(ctx context.Context)
	// Unreadable is set if the transaction has an unknown type. Reading any value of watermill-sql then counts as its use.
	Unreadable atomic.Bool

	key             atomic.Value // watermill-sql's context key, once OnUse has returned true
	lastInterrupted atomic.Value // the UUID of the last message that was interrupted inside watch
}

// Joins reports whether deliveries run in the subscriber's transaction.
func (s *SubscriberTx) Joins() bool { return s.Joiner != nil || s.key.Load() != nil }

// Join is the [uow.Joiner] of the handler.
func (s *SubscriberTx) Join(ctx context.Context) (with uow.Joined, found bool) {
	key := s.key.Load()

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

	// The Joiner may be for another major version of watermill-sql. The handler could then still find the
	// transaction, so the watch must notice that.
	if w, ok := ctx.Value(s).(*txWatch); ok && !found {
		w.interruptOnUse.Store(true)
	}

	return with, found
}

// Check returns an error if the delivery of ctx was interrupted. Call it before and after the
// handler, in its transaction, because the handler may ignore the errors of its statements. s may be nil.
func (s *SubscriberTx) Check(ctx context.Context) error {
	if s == nil {
		return nil
	}

	if w, ok := ctx.Value(s).(*txWatch); ok {
		if err := w.err.Load(); err != nil {
			return Excuse(*err)
		}
	}

	return nil
}

// WatchDecorators makes msg notice a use of the transaction in a subscriber decorator, which could
// pass the transaction to the handler.
func (s *SubscriberTx) WatchDecorators(msg *message.Message) { s.startWatch(msg) }

// startWatch wraps the context of msg in a new txWatch.
func (s *SubscriberTx) startWatch(msg *message.Message) *txWatch {
	w := &txWatch{Context: msg.Context(), owner: s}
	w.interruptOnUse.Store(!s.Joins())
	msg.SetContext(w)
	return w
}

// watch runs outside the application's middlewares, which can use the transaction too.
func (s *SubscriberTx) watch(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		// The watch from WatchDecorators ends here. A decorator may already have used the transaction.
		if decoratorWatch, ok := msg.Context().Value(s).(*txWatch); ok {
			decoratorWatch.interruptOnUse.Store(false)
			if interrupted := decoratorWatch.err.Load(); interrupted != nil {
				return nil, *interrupted
			}
		}

		id := msg.UUID
		w := s.startWatch(msg)
		if last, ok := s.lastInterrupted.Load().(string); ok && last == id {
			delivery.In(w).MarkPassedOn() // a deduplicating middleware would drop the redelivery
		}

		produced, err := next(msg)
		w.interruptOnUse.Store(false) // after the ack, the subscriber uses its transaction again
		msg.SetContext(w.Context)

		if interrupted := w.err.Load(); interrupted != nil {
			s.lastInterrupted.Store(id)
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
	err            atomic.Pointer[error] // set once the delivery is interrupted
}

// Value returns the values of the parent context, and examines those that may be the subscriber's transaction.
// The owner is the key for the watch itself.
func (w *txWatch) Value(key any) any {
	if key == any(w.owner) {
		return w
	}

	value := w.Context.Value(key)

	// A nil value matters too, because it can be the result of a TxFromContext that has found no transaction.
	_, isTx := value.(rollbacker)
	unrelated := !isTx && value != nil && !w.owner.Unreadable.Load()
	if unrelated || !w.interruptOnUse.Load() {
		return value
	}

	if value != nil {
		w.noteUse(key, value)
	} else if w.owner.OnMissing != nil && introspect.IsSQLTxKey(key) {
		w.owner.OnMissing(w.Context)
	}

	return value
}

// noteUse interrupts the delivery if value is the subscriber's transaction. A wrapper around the
// subscriber can have stored that transaction under another key.
func (w *txWatch) noteUse(key, value any) {
	if !introspect.IsSQLTxKey(key) {
		key = introspect.SQLTxKey(w.Context, nil)
		if key == nil || !introspect.SameTx(value, w.Context.Value(key)) {
			return
		}
	}

	tx, _ := w.Context.Value(key).(rollbacker)
	w.firstUse.Do(func() { w.interrupt(key, tx) })
}

// rollbacker matches the transactions of watermill-sql, whose type depends on its version and driver.
type rollbacker interface{ Rollback() error }

// interrupt rolls back tx, the value of key, and records the error that ends the delivery. tx is nil if the
// transaction has an unknown type.
func (w *txWatch) interrupt(key any, tx rollbacker) {
	// At the ack deadline, the subscriber ends the transaction itself. A database/sql transaction allows that
	// concurrent use, but a pgx transaction does not, so it is left alone once the context is canceled.
	standard := introspect.StandardTx(tx)
	safeToRollBack := standard != nil || (tx != nil && w.Err() == nil)
	if safeToRollBack {
		_ = tx.Rollback() // the transaction is unusable after an error too
	}

	cause := ErrNeedsJoiner
	if w.owner.OnUse != nil && w.owner.OnUse(standard) {
		w.owner.key.Store(key) // later deliveries join the transaction
		cause = ErrRolledBack
	}

	err := fmt.Errorf("%w: %w", inbox.ErrInterrupted, cause)
	w.err.Store(&err)
}
