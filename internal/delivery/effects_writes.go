package delivery

import (
	"context"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// A WriteWatch finds out whether application code writes in a transaction. Only the database can tell a read from a
// write, so the watch compares its count of writes before the first use of the transaction with later counts. Code that
// does not use the transaction costs no statement.
//
// In any doubt, the watch reports a write. Retaining an intake's inbox row needlessly only keeps the message from
// passing the intake again, whereas deleting it could repeat a write.
//
// All methods accept a nil receiver, which covers no transaction and has seen no write.
type WriteWatch struct {
	ctx   context.Context // carries the transaction
	store IntakeStore

	mu         sync.Mutex
	goroutine  uint64 // of the first call
	concurrent bool   // another goroutine has called too, so the counts may miss its writes
	used       bool
	baseline   WriteCount // valid once used is set
	changed    bool       // a count has differed from the baseline, or is unknown
	finished   bool
}

// NewWriteWatch returns a watch for the transaction of ctx.
func NewWriteWatch(ctx context.Context, store IntakeStore) *WriteWatch {
	return &WriteWatch{ctx: txmark.Unobserved(ctx), store: store}
}

// covers reports whether a statement with ctx can run only in the watched transaction.
func (w *WriteWatch) covers(ctx context.Context) bool {
	return w != nil && txmark.SameTransaction(ctx, w.ctx)
}

// noteUse is called before application code gets the transaction.
func (w *WriteWatch) noteUse() {
	w.withLock(func() {
		w.noteGoroutine()
		if !w.used {
			w.used = true
			w.resetBaseline()
		}
	})
}

// exclude calls fn, whose writes are the library's own. The application can keep the transaction across that call, so
// the watch continues afterward.
func (w *WriteWatch) exclude(fn func() error) error {
	w.withLock(func() {
		w.noteGoroutine()
		w.compare()
	})
	defer w.withLock(w.resetBaseline)

	return fn()
}

// finish makes the last comparison. The messages of a batch share a watch, so only the first call does that.
func (w *WriteWatch) finish() {
	w.withLock(func() {
		if !w.finished {
			w.finished = true
			w.compare()
		}
	})
}

// sawWrite reports whether the comparisons so far have found a write.
func (w *WriteWatch) sawWrite() (found bool) {
	w.withLock(func() { found = w.used && (w.changed || w.concurrent) })
	return found
}

// noteGoroutine detects a second goroutine. With an ambient database, it could write during exclude.
func (w *WriteWatch) noteGoroutine() {
	id, err := introspect.Goroutine()
	if w.goroutine == 0 {
		w.goroutine = id
	}
	if err != nil || id != w.goroutine {
		w.concurrent = true
	}
}

func (w *WriteWatch) resetBaseline() {
	if w.needsCount() {
		w.baseline = w.count()
		w.changed = !w.baseline.Known
	}
}

func (w *WriteWatch) compare() {
	if w.needsCount() {
		w.changed = w.count() != w.baseline
	}
}

// needsCount reports whether a count can still change the result.
func (w *WriteWatch) needsCount() bool { return w.used && !w.changed && !w.concurrent }

// count returns an unknown count after an error. If the error has broken the transaction, the next statement fails too.
func (w *WriteWatch) count() WriteCount {
	count, err := w.store.CountWrites(w.ctx)
	if err != nil {
		return WriteCount{}
	}
	return count
}

func (w *WriteWatch) withLock(fn func()) {
	if w == nil {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	fn()
}
