package testdb

import (
	"database/sql"
	"sync"
	"sync/atomic"
	"time"
)

// nextDueQuery returns the earliest time at which a claim can find a row, in microseconds, or NULL. A value that is not
// a number, such as a text, becomes a time in the past.
const nextDueQuery = `
	SELECT min(CAST(coalesce(lease_until, due_at) AS INTEGER))
	FROM (SELECT lease_until, due_at FROM inbox_stored WHERE finished_at IS NULL
	      UNION ALL
	      SELECT lease_until, due_at FROM outbox_messages WHERE finished_at IS NULL)`

// A queueWatcher tells the library's polls whether they can find anything, which saves their queries. Every change
// comes through the pool, so the next due time holds until a connection has been used.
type queueWatcher struct {
	pool *sql.DB
	uses *atomic.Int64 // see [connector]

	mu        sync.Mutex
	nextDue   sql.NullInt64
	validUses int64 // the count of uses for which nextDue holds
}

// hasDueRows reports whether a row of the inbox or the outbox may be due.
func (w *queueWatcher) hasDueRows() bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.pool.Stats().InUse > 0 {
		return true
	}

	if uses := w.uses.Load(); uses != w.validUses {
		if err := w.pool.QueryRow(nextDueQuery).Scan(&w.nextDue); err != nil {
			return true // the poll reports the error
		}
		w.validUses = uses + 1 // the query is a use too
	}

	return w.nextDue.Valid && w.nextDue.Int64 <= time.Now().UnixMicro()
}
