package groupcommit

import (
	"context"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
)

// This file decides which writes share a transaction, and when it begins.

const (
	// maxRunning is the number of running transactions from which further writes wait. More than one keeps a few
	// workers from waiting for each other's round trips.
	maxRunning = 2

	// maxWait limits that wait, because the running transactions may be waiting for locks.
	maxWait = 50 * time.Millisecond

	// maxSize is the number of writes at which a group begins without waiting.
	maxSize = 500
)

// A Kind describes one kind of write, such as the start of a delivery. T holds a write's arguments and results.
type Kind[T any] struct {
	// Message returns the message that a write changes.
	Message func(T) Message

	// Write makes the writes in the transaction of ctx, and sets their results. They have one consumer, and no two have
	// the same message ID. Write can be called again after a rollback. A single write has the context of its caller.
	// Several have the values of their scope, and run in another goroutine.
	Write func(ctx context.Context, writes []T, escape inboxtx.Escape) error

	// AllowsScans leaves the planner's settings of a single write to Write, which can save a round trip.
	AllowsScans bool
}

// Message identifies the rows of a message.
type Message struct {
	Consumer string `json:"consumer"`
	ID       string `json:"id"`
	Seq      int64  `json:"seq"` // of its row in inbox_stored, or 0 if the write leaves that row alone
}

// A Writer commits the writes of one kind. It has goroutines only while writes are waiting or running.
type Writer[T any] struct {
	db   *Database
	kind Kind[T]

	mu    sync.Mutex
	lines map[lineKey]*line[T] // only those with a running transaction
}

// lineKey identifies the writes that can share a transaction.
type lineKey struct {
	scope    context.Context
	consumer string
}

// line is the state of the writes that can share a transaction.
type line[T any] struct {
	key     lineKey
	running int       // transactions
	waiting *group[T] // or nil
}

// group is a list of writes that share a transaction. The writer's lock guards it until it begins.
type group[T any] struct {
	writes []T
	ids    map[string]bool
	timer  *time.Timer // begins the group after maxWait

	ctx    context.Context
	cancel context.CancelFunc

	done chan struct{} // closed when the next two fields are final
	end  groupEnd
	err  error
}

// groupEnd says how a group has ended.
type groupEnd int

const (
	endedWithRollback groupEnd = iota // each caller must repeat its write alone
	endedWithResult                   // the group has committed, or err says why that is unknown
	endedUnshared                     // the only caller must run its write itself, and then call finish
)

// NewWriter returns a writer of the given kind.
func NewWriter[T any](db *Database, kind Kind[T]) *Writer[T] {
	return &Writer[T]{db: db, kind: kind, lines: map[lineKey]*line[T]{}}
}

// Write commits write in a separate transaction, at Read Committed. The results in write are valid if it returns nil.
//
// Only writes with the same scope share a transaction, which then has the values of scope. A pool's hooks can choose
// a schema or a role by those values, so they must lead to the same tables as those of ctx. With a nil scope, the
// write stays alone.
func (w *Writer[T]) Write(ctx, scope context.Context, write T) error {
	if scope == nil || ctx.Err() != nil || w.db.bypassesPool(ctx) {
		return w.commitAlone(ctx, write)
	}

	message := w.kind.Message(write)
	key := lineKey{scope: scope, consumer: message.Consumer}

	l, g := w.join(key, message.ID, write)
	if g != nil {
		g.wait(ctx)

		switch g.end {
		case endedWithResult:
			return g.err
		case endedWithRollback:
			return w.commitAlone(ctx, write)
		case endedUnshared:
		}
	}

	defer w.finish(l)
	return w.commitAlone(ctx, write)
}

// wait waits for the end of g. A canceled write must not commit later, so it cancels its group. It still waits, because
// the commit may have begun.
func (g *group[T]) wait(ctx context.Context) {
	select {
	case <-g.done:
	case <-ctx.Done():
		g.cancel()
		<-g.done
	}
}

// join adds write to the waiting group of its line. If it returns no group, the caller must run the write in its own
// transaction, and then call finish.
func (w *Writer[T]) join(key lineKey, id string, write T) (*line[T], *group[T]) {
	w.mu.Lock()
	defer w.mu.Unlock()

	l := w.lines[key]
	if l == nil {
		l = &line[T]{key: key}
		w.lines[key] = l
	}

	// A statement's result could not tell two writes of one message apart, such as those of an old and a new lease.
	repeatsMessage := l.waiting != nil && l.waiting.ids[id]
	if l.running < maxRunning || repeatsMessage {
		l.running++
		return l, nil
	}

	// A canceled group rolls back, so further writes need a new one.
	if l.waiting != nil && l.waiting.ctx.Err() != nil {
		w.beginWaiting(l)
	}
	if l.waiting == nil {
		l.waiting = w.newGroup(l)
	}

	g := l.waiting
	g.writes = append(g.writes, write)
	g.ids[id] = true
	if len(g.writes) == maxSize {
		w.beginWaiting(l)
	}

	return l, g
}

// newGroup returns an empty group, which is to become the waiting group of l.
func (w *Writer[T]) newGroup(l *line[T]) *group[T] {
	g := &group[T]{ids: map[string]bool{}, done: make(chan struct{})}
	g.ctx, g.cancel = context.WithCancel(context.WithoutCancel(l.key.scope))

	g.timer = time.AfterFunc(maxWait, func() {
		w.mu.Lock()
		defer w.mu.Unlock()

		// Later writes get a new line, so that they do not wait for the same transactions.
		if l.waiting == g {
			w.beginWaiting(l)
			delete(w.lines, l.key)
		}
	})

	return g
}

// beginWaiting begins the waiting group of l. The caller must hold w.mu.
func (w *Writer[T]) beginWaiting(l *line[T]) {
	g := l.waiting
	g.timer.Stop()
	l.waiting = nil
	l.running++

	if len(g.writes) == 1 {
		g.cancel()
		g.end = endedUnshared
		close(g.done)
		return
	}

	go func() {
		defer close(g.done)
		defer w.finish(l)
		defer g.cancel()
		w.commitShared(g)
	}()
}

// finish records the end of a transaction of l, which lets the waiting group begin.
func (w *Writer[T]) finish(l *line[T]) {
	w.mu.Lock()
	defer w.mu.Unlock()

	l.running--
	if l.waiting != nil && l.running < maxRunning {
		w.beginWaiting(l)
	}

	if l.running == 0 && w.lines[l.key] == l {
		delete(w.lines, l.key)
	}
}
