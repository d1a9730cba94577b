package ambient

import (
	"database/sql"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// PoolTx returns the transaction of the real pool for which tx stands. That is tx itself, unless an ambient database
// has begun it. PoolTx returns nil if tx is only a savepoint in the transaction of a unit of work.
func PoolTx(tx *sql.Tx) *sql.Tx {
	poolTx := tx
	err := introspect.InspectTx(tx, func(conn any, _ *atomic.Bool) {
		if virtual, ok := conn.(*virtualConn); ok {
			poolTx = virtual.tx
		}
	})
	if err != nil { // database/sql has changed, so tx may be such a savepoint
		return nil
	}
	return poolTx
}
