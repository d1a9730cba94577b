package halfopen

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
)

// This file queries the server over a temporary connection, because the pool's connections may all be half open.

// serverCheck is the result of one check of the server.
type serverCheck struct {
	began     time.Time
	responded bool
	sessions  Sessions // nil if unknown
}

// recentServerCheck queries the server, which can take up to Interval, and stores the result in m.latestCheck. It
// returns the stored result instead if that is recent, so concurrent watches need only one connection.
func (m *Monitor) recentServerCheck() serverCheck {
	// A watch waits for Interval between its checks. A stored check that is younger than most of an Interval is
	// therefore not the one that this caller has already seen, and can be reused.
	reusableAfter := time.Now().Add(-Interval * 4 / 5)
	m.checkMu.Lock()
	defer m.checkMu.Unlock()

	if m.latestCheck.began.After(reusableAfter) {
		return m.latestCheck
	}

	ctx, cancel := context.WithTimeout(context.Background(), Interval)
	defer cancel()

	// If the check times out, this value remains, and says that the server has not responded.
	m.latestCheck = serverCheck{began: time.Now()}

	// The check runs in a goroutine, because lib/pq may ignore ctx.
	result := make(chan serverCheck, 1)
	go m.queryServer(ctx, m.latestCheck, result)

	select {
	case m.latestCheck = <-result:
	case <-ctx.Done():
	}

	return m.latestCheck
}

// queryServer completes check over a temporary connection, and sends it to result.
func (m *Monitor) queryServer(ctx context.Context, check serverCheck, result chan<- serverCheck) {
	defer func() {
		// The application's driver hooks run in this goroutine, and a panic in one must not end the process.
		_ = recover()
		result <- check
	}()

	err := m.pool.Direct(ctx, func(query Query) error {
		// A pooler accepts connections even if it has no free server connection, so only a query proves a response.
		if _, err := query("SELECT 'ping'"); err != nil {
			return err
		}

		check.responded = true
		check.sessions = m.server.List(query)
		return nil
	})

	// A server that rejects the connection because it has too many has responded too. The sessions of half-open
	// connections may be what has used up its limit.
	if !check.responded && health.AtConnectionLimit(err) {
		check.responded = true
	}
}

// Blocks reports whether statement is still waiting when ctx is done, on a temporary connection that has answered
// BEGIN. Any other failure gives false. The statement is rolled back, so it changes nothing. m may be nil.
//
// The readiness check uses it to learn whether writes are blocked, when the pool has no free connection for that test.
func (m *Monitor) Blocks(ctx context.Context, statement string) (blocks bool) {
	if m == nil {
		return false
	}

	_ = m.pool.Direct(ctx, func(query Query) error {
		// BEGIN can wait for a busy pooler, which must not count as a blocked statement.
		if _, err := query("BEGIN"); err != nil {
			return err
		}

		_, err := query(statement)
		blocks = err != nil && ctx.Err() != nil

		_, _ = query("ROLLBACK")
		return err
	})

	return blocks
}
