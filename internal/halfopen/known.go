package halfopen

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// knownConns holds the lib/pq connections that the library has used. database/sql also makes calls on them
// that have no watch, such as closing the cached statements of an expired connection. lib/pq never gives up
// such a call, so the pool would lose the connection.
type knownConns struct {
	mu      sync.Mutex
	conns   map[*byte]*knownConn
	pruneAt int
}

type knownConn struct {
	SocketConn
	seen    time.Time
	watched atomic.Bool
}

// Remember records a driver's connection for [Monitor.WatchKnown].
func (m *Monitor) Remember(native any) {
	k, key := &m.known, introspect.Address(native)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.conns[key] != nil {
		return
	}
	socket := introspect.PQSocket(native)
	if key == nil { // a wrapper that is not a pointer
		key = introspect.Address(socket)
	}
	if key == nil || k.conns[key] != nil {
		return
	}
	if len(k.conns) >= k.pruneAt {
		maps.DeleteFunc(k.conns, func(_ *byte, c *knownConn) bool { return !c.open() })
		k.pruneAt = 2*len(k.conns) + 16
	}
	k.conns[key] = &knownConn{SocketConn: SocketConn{socket}, seen: time.Now()}
}

// WatchKnown watches the call that each remembered connection is waiting for, if any.
func (m *Monitor) WatchKnown() {
	m.known.mu.Lock()
	defer m.known.mu.Unlock()
	for _, c := range m.known.conns {
		if !c.watched.Swap(true) {
			go func() {
				defer c.watched.Store(false)
				w := &Watch{monitor: m, ctx: context.Background(), conn: c, began: c.seen, unowned: true}
				w.SetKind(Listed)
				w.follow(context.Background())
				if w.Closed() { // database/sql closes expired connections one after another
					time.AfterFunc(Interval/5, m.WatchKnown)
				}
			}()
		}
	}
}
