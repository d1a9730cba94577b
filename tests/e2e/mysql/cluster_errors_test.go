//go:build extended

package mysql_test

import (
	"context"
	"database/sql"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

// A standalone server raises the errors of clusters with SIGNAL. The tests in
// tests/e2e/matrix/mysql get them from real clusters.
func TestA5_A7_A19_ClusterErrors(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	execute(t, openOne(t, dsn), `CREATE TABLE written (n INT)`)

	for _, c := range []struct {
		number int
		text   string
		class  dialect.Class
		open   int // of the pool's two connections
	}{
		{1180, "Got error 149 - ''Lock deadlock; Retry transaction'' during COMMIT", dialect.Retryable, 2},
		{3101, "Plugin instructed the server to rollback the current transaction.", dialect.Retryable, 2},
		{1180, "Got error 6 during COMMIT", dialect.Infrastructure, 1},
		{1047, "WSREP has not yet prepared node for application use", dialect.Infrastructure, 0},
		{3100, "Error on observer while running replication hook", dialect.Infrastructure, 0},
		{3796, "The option cannot be used on the current member state.", dialect.Infrastructure, 0},
	} {
		t.Run(fmt.Sprint(c.number), func(t *testing.T) {
			db := openPool(t, dsn, 2)
			before := connectionIDs(t, db)

			work := uow.New(uow.SQL(db), dialect.MySQL)
			err := work.Do(t.Context(), func(ctx context.Context) error {
				tx, err := uow.Tx[*sql.Tx](ctx)
				require.NoError(t, err)
				_, err = tx.Exec(fmt.Sprintf(`SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = %d, MESSAGE_TEXT = '%s'`, c.number, c.text))
				require.Error(t, err)
				_, err = tx.Exec(`INSERT INTO written VALUES (1)`)
				require.ErrorIs(t, err, mysqluow.ErrRolledBack)
				return nil
			})
			require.Equal(t, c.class, work.Class(err), "%v", err)

			kept := 0
			for id := range connectionIDs(t, db) {
				if before[id] {
					kept++
				}
			}

			require.Equal(t, c.open, kept)
			require.Zero(t, count(t, db, `SELECT COUNT(*) FROM written`))
		})
	}
}

// connectionIDs returns the server's IDs of two connections of db.
func connectionIDs(t *testing.T, db *sql.DB) map[int]bool {
	ids := map[int]bool{}
	for range 2 {
		conn, err := db.Conn(t.Context())
		require.NoError(t, err)
		defer conn.Close() // held, so that the next iteration gets the other connection
		var id int
		require.NoError(t, conn.QueryRowContext(t.Context(), `SELECT CONNECTION_ID()`).Scan(&id))
		ids[id] = true
	}

	return ids
}
