package router

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// This file has helpers for channels that signal an event by being closed.

// isClosed reports whether c is closed, without blocking. Nothing may send on c.
func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// awaitAll blocks until all events are closed, ctx is canceled or abort is closed.
func awaitAll(ctx context.Context, abort <-chan struct{}, events ...<-chan struct{}) {
	for _, event := range events {
		select {
		case <-event:
		case <-ctx.Done():
		case <-abort:
		}
	}
}

// awaitClosed reports whether done is closed within the timeout.
func awaitClosed(done <-chan struct{}, timeout time.Duration) bool {
	timeutil.Sleep(context.Background(), timeout, done)
	return isClosed(done)
}

// startGoroutine runs f in a goroutine, and returns a channel that is closed when f returns.
func startGoroutine(f func()) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	return done
}
