package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
)

// meter is a pgx tracer that measures the statements and the server's CPU time of a pool.
// It includes connections that copy the pool's configuration, such as listeners.
type meter struct {
	database string

	mu         sync.Mutex
	statements int
	backends   map[uint32]time.Duration // CPU time at the last reset, by process ID
}

func newMeteredPool(t *T, dsn string) (*pgxpool.Pool, *meter) {
	config, err := pgxpool.ParseConfig(dsn)
	require.NoError(t, err)
	m := &meter{database: config.ConnConfig.Database, backends: map[uint32]time.Duration{}}
	config.MaxConns = connections
	config.ConnConfig.Tracer = m
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	require.NoError(t, err)
	t.Cleanup(pool.Close)

	return pool, m
}

// reset starts a measurement.
func (m *meter) reset() {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.statements = 0

	for pid := range m.backends {
		m.backends[pid] = backendCPU(pid, m.database)
		if m.backends[pid] == 0 {
			delete(m.backends, pid)
		}
	}
}

// read returns the totals since reset. The CPU time is zero if that of any backend is unavailable.
func (m *meter) read() (statements int, cpu time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for pid, before := range m.backends {
		now := backendCPU(pid, m.database)
		if now == 0 {
			return m.statements, 0
		}
		cpu += now - before
	}

	return m.statements, cpu
}

// backendCPU returns the CPU time of a backend, or zero if /proc does not have it.
func backendCPU(pid uint32, database string) (cpu time.Duration) {
	// If the server is remote or in a container, the ID can belong to an unrelated local process.
	// A backend's title contains the name of its database, which is random.
	title, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil || !strings.Contains(string(title), database) {
		return 0
	}
	if stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/schedstat", pid)); err == nil {
		_, _ = fmt.Sscan(string(stat), &cpu)
	}
	return cpu
}

func (m *meter) count(conn *pgx.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.statements++
	pid := conn.PgConn().PID()
	if _, known := m.backends[pid]; !known {
		m.backends[pid] = 0
	}
}

func (m *meter) TraceQueryStart(ctx context.Context, conn *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	m.count(conn)
	return ctx
}

func (m *meter) TraceBatchQuery(_ context.Context, conn *pgx.Conn, _ pgx.TraceBatchQueryData) {
	m.count(conn)
}

func (*meter) TraceBatchStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceBatchStartData) context.Context {
	return ctx
}

func (*meter) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}
func (*meter) TraceBatchEnd(context.Context, *pgx.Conn, pgx.TraceBatchEndData) {}
