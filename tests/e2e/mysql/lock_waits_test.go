//go:build extended

package mysql_test

import (
	"database/sql"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jmoiron/sqlx"
)

// lockWaits describes each statement in this database that waits for a row lock. Versioned comments
// select the tables of MySQL or MariaDB.
const lockWaits = `SELECT CONCAT_WS(' ', 'the statement', p.info, '\nwaits for the lock', l.lock_mode, 'at record', l.lock_data, 'of index',
		/*!80000 l.index_name, 'on', l.object_name */ /*M! l.lock_index, 'on', l.lock_table */)
	FROM information_schema.processlist AS p JOIN information_schema.innodb_trx AS t ON t.trx_mysql_thread_id = p.id
	/*!80000 JOIN performance_schema.data_lock_waits AS w ON w.requesting_engine_transaction_id = t.trx_id
		JOIN performance_schema.data_locks AS l ON l.engine_lock_id = w.blocking_engine_lock_id */
	/*M! JOIN information_schema.innodb_lock_waits AS w ON w.requesting_trx_id = t.trx_id
		JOIN information_schema.innodb_locks AS l ON l.lock_id = w.blocking_lock_id */
	WHERE p.db = DATABASE()`

// lockWaitLog collects the lock waits of a test.
type lockWaitLog struct {
	mu    sync.Mutex
	waits []string // one entry per wait and poll
}

func (l *lockWaitLog) add(waits []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waits = append(l.waits, waits...)
}

// all returns the waits in the order in which they were seen.
func (l *lockWaitLog) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.waits)
}

// logLockWaits logs the test's lock waits if it fails. It polls, because the server retains no record
// of a wait that has timed out.
func logLockWaits(t *testing.T, db *sql.DB) *lockWaitLog {
	seen := &lockWaitLog{}
	done := make(chan struct{})
	go func() {
		defer close(done)

		for {
			select {
			case <-t.Context().Done():
				return
			case <-time.After(300 * time.Millisecond): // the server refreshes innodb_trx only after 100 ms without a read
			}

			var waits []string
			if err := sqlx.NewDb(db, "mysql").Select(&waits, lockWaits); err != nil {
				waits = append(waits, "read lock waits: "+err.Error())
			}

			seen.add(waits)
		}
	}()

	t.Cleanup(func() {
		<-done
		if t.Failed() {
			for _, wait := range slices.Compact(seen.all()) {
				t.Log(wait)
			}
		}
	})

	return seen
}
