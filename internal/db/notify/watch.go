package notify

import (
	"context"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// closeTimeout limits how long the last watcher waits for the connection to close. Some drivers cannot
// interrupt a connection attempt.
const closeTimeout = time.Second

// A Watcher receives the notifications for one queue. Its functions must not block.
type Watcher struct {
	// Queue is the name of an inbox queue, or [Outbox].
	Queue string
	// Wake is called when the queue was announced.
	Wake func()
	// Poll is called when any queue may have changed, such as after a reconnect.
	Poll func()
	// Local, if set, is a channel on which the watcher is woken for every row that its own store
	// appends; see [Notifier.AnnounceUnlessLocal].
	Local <-chan struct{}
	// Standby, if set, exchanges reports with the other watchers of the queue.
	Standby *Standby
	Logger  watermill.LoggerAdapter
}

// listeners holds the listener of each pool that has watchers. Units of work on one pool share it,
// so that a process needs only one additional connection per pool.
var listeners = struct {
	sync.Mutex
	byPool map[poolKey]*listener
}{byPool: map[poolKey]*listener{}}

// poolKey identifies a listener. It includes [Config.Direct], because that decides whether the listener accepts a
// connection that looks like a pooler's.
type poolKey struct {
	pool   any
	direct bool
}

// Watch passes notifications to w until stop is called. The first watcher of a pool opens the
// listening connection in the background, and the last one closes it.
func (n *Notifier) Watch(ctx context.Context, w Watcher) (stop func()) {
	if n == nil {
		return func() {}
	}

	key := poolKey{pool: n.cfg.Driver.Pool(), direct: n.cfg.Direct}
	token := n.token(w.Queue)
	n.adjustLocalWatchers(w.Local, 1)

	listeners.Lock()
	defer listeners.Unlock()

	l, shared := listeners.byPool[key]
	if !shared {
		l = newListener(n.cfg)
		listeners.byPool[key] = l
	}

	l.add(token, &w)
	if w.Standby != nil {
		w.Standby.sendReportsThrough(ctx, n, token)
	}

	// Start only after w was added, so that the listener's first poll and log lines reach it.
	if !shared {
		l.start(ctx)
	}

	return func() {
		n.adjustLocalWatchers(w.Local, -1)
		listeners.Lock()
		last := l.remove(token, &w)
		if last {
			delete(listeners.byPool, key)
		}
		listeners.Unlock()

		if last {
			// Wait for the connection to close, after releasing the lock that all pools share. Sleep returns when
			// l.done is closed.
			l.cancel()
			timeutil.Sleep(context.Background(), closeTimeout, l.done)
		}
	}
}

// adjustLocalWatchers adjusts the number of watchers that receive from local, which AnnounceUnlessLocal consults.
func (n *Notifier) adjustLocalWatchers(local <-chan struct{}, delta int) {
	if local == nil {
		return
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	n.localWatchers[local] += delta
	if n.localWatchers[local] == 0 {
		delete(n.localWatchers, local)
	}
}
