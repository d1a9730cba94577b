package delivery

import (
	"context"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
)

// Mode is the way in which a handler runs.
type Mode int

// The modes of a [Handling].
const (
	InTransaction Mode = iota // the transaction belongs to the handler, which may be a batch handler
	InShared                  // other handlers run in the same transaction
	InLease                   // there is no transaction until the handler has succeeded
	InDeadHook                // the transaction marks the message as dead
)

// Handling is the context of one run of a handler or dead hook. It tells a store that the handler calls which messages
// wait for that run, so that the store does not wait for them in turn.
//
// For example, a handler can call Erase for its own message. Erase would wait for the row that the handler's own
// transaction or lease holds, so it postpones that work with [Handling.Defer].
type Handling struct {
	context.Context
	Mode Mode
	// Keys returns the messages that the run's transaction or lease holds.
	Keys func() []inbox.Key
	// Work is the *uow.UnitOfWork of a leased handler, and nil in the other modes. throttle.Intake defers its write to
	// the transaction that finishes the message only if its store uses the same unit of work.
	Work any
	// Output reports the calls with which a leased handler adds to the transaction that finishes its message.
	Output txmark.Uses

	mu              sync.Mutex
	ended           bool                          // see End
	needsSeparateTx bool                          // see RequireSeparate
	deferred        []func(context.Context) error // see Defer
	completions     []func(context.Context) error // see AddCompletion
}

type handlingKey struct{}

// Value returns h itself for [HandlingIn], and otherwise the parent's values.
func (h *Handling) Value(key any) any {
	if key == (handlingKey{}) {
		return h
	}
	return h.Context.Value(key)
}

// HandlingIn returns the run to which ctx belongs. A handler with a transaction per message needs no
// Handling in its context, because its [Delivery] identifies the message. The result has no keys if
// ctx belongs to no run.
func HandlingIn(ctx context.Context) *Handling {
	d := FromContext(ctx)

	// An in-process broker can pass the context of another handler on with a message. A Handling therefore counts only
	// if it belongs to the innermost delivery of ctx, and its handler is still running.
	if h, ok := ctx.Value(handlingKey{}).(*Handling); ok && FromContext(h) == d && !h.hasEnded() {
		return h
	}

	// This stand-in has the zero Mode, InTransaction. No stage calls its RunDeferred, so it only describes the run.
	return &Handling{Context: ctx, Keys: d.heldKeys}
}

// heldKeys returns the messages that the delivery's transaction or lease holds. Those are the key of the delivery's
// stored row and the key that the inbox stage has used, as far as they exist. d may be nil.
func (d *Delivery) heldKeys() (keys []inbox.Key) {
	if d == nil {
		return nil
	}

	if d.Stored != nil {
		keys = append(keys, d.Stored.Key)
	}
	if key, ok := d.ConfirmedKey(); ok {
		keys = append(keys, key)
	}

	return keys
}

func (h *Handling) hasEnded() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ended
}

// RequireSeparate asks for a shared transaction to be rolled back, and for the handler to run again in a separate
// transaction. Erase calls it, because the later handlers of a shared transaction must not start with an erased
// message.
func (h *Handling) RequireSeparate() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.needsSeparateTx = true
}

// Defer adds fn to the functions that [Handling.RunDeferred] calls. It returns false if the run has ended.
func (h *Handling) Defer(fn func(context.Context) error) bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.ended {
		return false
	}

	h.deferred = append(h.deferred, fn)
	return true
}

// AddCompletion adds a function of middleware.OnComplete. Unlike a deferred function, it is part of the handler's
// output, which an error reply discards. AddCompletion returns false if the run has ended.
func (h *Handling) AddCompletion(fn func(context.Context) error) bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.ended {
		return false
	}

	h.completions = append(h.completions, fn)
	return true
}

// Completions returns the functions from [Handling.AddCompletion]. The list is final after [Handling.End].
func (h *Handling) Completions() []func(context.Context) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.completions
}

// End marks the run as ended when the handler has returned, so that it accepts no more functions and [HandlingIn]
// ignores h. It reports whether RequireSeparate was called.
func (h *Handling) End() (separate bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ended = true
	return h.needsSeparateTx
}

// HasWrites reports whether the run has deferred functions or completions. The result is final after [Handling.End].
func (h *Handling) HasWrites() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.deferred) > 0 || len(h.completions) > 0
}

// RunDeferred calls the deferred functions, after the message has been marked as processed or dead. It
// can be called again if that transaction is retried. h may be nil.
func (h *Handling) RunDeferred(ctx context.Context) error {
	if h == nil {
		return nil
	}

	h.End() // Defer now adds nothing, so the list can be read without the lock
	for _, fn := range h.deferred {
		if err := fn(ctx); err != nil {
			return err
		}
	}

	return nil
}
