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

// A Link behaves like its parent, except that it has no values once it is cut.
type Link struct {
	done     <-chan struct{}
	deadline time.Time

	mu     sync.Mutex
	parent context.Context // nil after Cut
}

// To returns a link to ctx.
func To(ctx context.Context) *Link { return new(Link).To(ctx) }

// To makes l a link to ctx, and returns l. l must be unused.
func (l *Link) To(ctx context.Context) *Link {
	l.deadline, _ = ctx.Deadline()
	l.done = ctx.Done()
	l.parent = ctx
	return l
}

// WithoutCancel is like [Link.To], but l has only the values of ctx.
func (l *Link) WithoutCancel(ctx context.Context) *Link {
	l.parent = ctx
	return l
}

// Cut drops the reference to the parent, so that a driver that retains l no longer retains the message. l may be nil.
//
// Call Cut only after the driver's call has ended. A context that the driver derives from l registers with the parent,
// and finds it again through Value when it is canceled. After Cut, it could not remove that registration.
func (l *Link) Cut() {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.parent = nil
}

func (l *Link) current() context.Context {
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
	if l.done == nil {
		return nil
	}

	if parent := l.current(); parent != nil {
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
	if parent := l.current(); parent != nil {
		return parent.Value(key)
	}
	return nil
}
