// Package ctxlink passes a context to a database driver for a limited time.
//
// pgx and lib/pq retain the context of a connection's last call until they use the connection again.
// A delivery's context refers to its message, so each idle connection would hold a payload.
package ctxlink

import (
	"context"
	"sync"
	"time"
)

// A Link is a context that behaves like its parent until [Link.Cut]. From then on, it has no values, but still has the
// parent's deadline and Done channel.
type Link struct {
	done     <-chan struct{}
	deadline time.Time

	mu     sync.Mutex
	parent context.Context // nil after Cut
}

// To returns a link to ctx.
func To(ctx context.Context) *Link { return new(Link).To(ctx) }

// To makes l a link to ctx, and returns l. Unlike the function [To], it allocates nothing, so a Link can be a field of
// another struct. It does not lock l.mu, so l must be a zero Link that no other goroutine uses yet.
func (l *Link) To(ctx context.Context) *Link {
	l.deadline, _ = ctx.Deadline()
	l.done = ctx.Done()
	l.parent = ctx
	return l
}

// WithoutCancel is like [Link.To], but l gets only the values of ctx. It has no deadline and is never canceled.
func (l *Link) WithoutCancel(ctx context.Context) *Link {
	l.parent = ctx
	return l
}

// Cut drops the reference to the parent, so that a driver that retains l no longer retains the message. l may be nil.
//
// Call Cut only after the driver's call has ended. When the driver derives a cancelable context from l, package
// context finds the parent through l.Value, and registers the new context there. When the driver cancels that context,
// package context calls l.Value again to remove the registration. After Cut, it would not find the parent, and the
// registration would stay.
func (l *Link) Cut() {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.parent = nil
}

// loadParent returns the parent context, or nil after [Link.Cut]. It locks l.mu.
func (l *Link) loadParent() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.parent
}

// Deadline implements context.Context.
func (l *Link) Deadline() (time.Time, bool) { return l.deadline, !l.deadline.IsZero() }

// Done implements context.Context.
func (l *Link) Done() <-chan struct{} { return l.done }

// Err returns the parent's error. After Cut, only the Done channel is left, so a timeout is reported as
// context.Canceled too.
func (l *Link) Err() error {
	if l.done == nil { // the parent cannot be canceled, or l comes from WithoutCancel
		return nil
	}

	if parent := l.loadParent(); parent != nil {
		return parent.Err()
	}

	select {
	case <-l.done:
		return context.Canceled
	default:
		return nil
	}
}

// Value implements context.Context.
func (l *Link) Value(key any) any {
	if parent := l.loadParent(); parent != nil {
		return parent.Value(key)
	}
	return nil
}
