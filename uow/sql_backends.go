package uow

import (
	"context"
	"database/sql"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// pqBackends records the lib/pq connections that the library has used, so that CloseEnded can free those that are
// stuck.
//
// A half-open connection accepts statements but never responds. While the library has a connection checked out,
// package halfopen watches it, and closes it in that case. But database/sql also makes calls on unwatched connections,
// for example to close the cached statements of an expired one. lib/pq never gives up such a call, so the pool would
// lose the connection permanently.
//
// This type therefore stores the socket and the server process, or backend, of each connection. CloseEnded closes the
// sockets whose process no longer exists, which makes the stuck call return.
type pqBackends struct {
	queryThrottle sync.Mutex // limits CloseEnded to one query per interval

	mu      sync.Mutex
	byConn  map[*byte]pqBackend // keyed by the address of the driver's connection
	pruneAt int                 // the size of byConn at which add next removes closed connections
}

// pqBackend is the socket of a lib/pq connection, and the ID of its server process. It is zero for other drivers.
type pqBackend struct {
	halfopen.SocketConn
	pid string
}

// backendOf reads the socket and process ID from native, the driver's connection. If it cannot, it returns the zero
// value, which prune treats as a closed connection.
func backendOf(native any) pqBackend {
	found, err := introspect.Postgres(native)
	if err != nil {
		return pqBackend{}
	}
	if found == nil || found.Socket == nil {
		return pqBackend{}
	}

	return pqBackend{
		Socket: found.Socket,
		pid:    strconv.Itoa(int(found.PID)),
	}
}

// add records a driver's connection, unless it is already known.
func (b *pqBackends) add(native any) {
	key := introspect.Address(native)
	if key == nil { // native is a wrapper that is not a pointer, so its socket identifies it
		key = introspect.Address(backendOf(native).Socket)
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	if _, known := b.byConn[key]; known {
		return
	}

	if b.byConn == nil {
		b.byConn = map[*byte]pqBackend{}
	}
	if len(b.byConn) >= b.pruneAt {
		b.prune()
	}

	b.byConn[key] = backendOf(native)
}

// prune forgets the closed connections. The caller holds b.mu.
func (b *pqBackends) prune() {
	maps.DeleteFunc(b.byConn, func(_ *byte, c pqBackend) bool { return !c.IsOpen() })

	// Doubling the threshold keeps the average cost of add constant.
	const minGrowth = 16 // keeps a small map from being pruned at almost every add
	b.pruneAt = 2*len(b.byConn) + minGrowth
}

// pruneAndList forgets the closed connections, and returns the others.
func (b *pqBackends) pruneAndList() []pqBackend {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.prune()
	return slices.Collect(maps.Values(b.byConn))
}

// CloseEnded closes the sockets of lib/pq connections whose server process has ended. Package halfopen calls it when
// it finds an unresponsive connection or a stuck pool. The application may be using any of the known connections, so a
// socket is closed only if the server's list of processes proves it dead.
func (p *watchedPool) CloseEnded() {
	// Take the list before the query. A connection that is opened after the query would be missing from its result, and
	// so would look ended.
	known := p.backends.pruneAndList()
	if len(known) == 0 {
		return
	}

	// A timer unlocks the mutex below, so that the server is queried at most once per interval.
	if !p.backends.queryThrottle.TryLock() {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), halfopen.Interval)
	defer cancel()

	time.AfterFunc(halfopen.Interval, p.backends.queryThrottle.Unlock)

	// The query can run the application's driver hooks. CloseEnded runs on a background goroutine, so their panic
	// would end the process.
	defer func() { _ = recover() }()

	// The query uses a temporary connection, because the pooled ones may all be stuck. If it fails, there is no proof,
	// so no socket is closed.
	_ = withDirectConn(ctx, p.db, func(conn *sql.Conn) error {
		// lib/pq would keep waiting for the server after the timeout, so close the socket then.
		direct := backendOf(nativeConn(conn))
		stop := context.AfterFunc(ctx, func() { direct.CloseSocket() })
		defer stop()

		var ownPID, allPIDs string
		if err := conn.QueryRowContext(ctx, halfopen.PostgresProcesses).Scan(&ownPID, &allPIDs); err != nil {
			return err
		}

		// A pooler reports made-up process IDs to its clients, so healthy connections would look ended. The temporary
		// connection reveals that: the ID that its driver received differs from the one that the server returns.
		running := strings.Fields(allPIDs)
		pidsAreReal := ownPID == direct.pid && slices.Contains(running, ownPID)
		if !pidsAreReal {
			return nil
		}

		for _, c := range known {
			if !slices.Contains(running, c.pid) {
				c.CloseSocket()
			}
		}

		return nil
	})
}
