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

// A Link behaves like its parent until it is cut. It is then canceled, and has no values.
type Link struct {
	mu     sync.Mutex
	parent context.Context
}

// To returns a link to ctx.
func To(ctx context.Context) *Link { return &Link{parent: ctx} }

var ended = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// Cut drops the reference to the parent. Call it after the driver's call has ended, because a context
// that is canceled later cannot remove itself from the parent. l may be nil.
func (l *Link) Cut() {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.parent = ended
}

func (l *Link) current() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.parent
}

// Deadline implements context.Context.
func (l *Link) Deadline() (time.Time, bool) { return l.current().Deadline() }

// Done implements context.Context.
func (l *Link) Done() <-chan struct{} { return l.current().Done() }

// Err implements context.Context.
func (l *Link) Err() error { return l.current().Err() }

// Value implements context.Context.
func (l *Link) Value(key any) any { return l.current().Value(key) }
