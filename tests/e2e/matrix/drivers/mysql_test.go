//go:build matrix

package drivers_test

import (
	"database/sql"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Without package mysqluow, only the server can tell whether an error has occurred in the handler's transaction.
func TestOriginOfErrorsWithoutMySQLGuard(t *testing.T) {
	const deadlock = "SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = 1213"

	for name, c := range map[string]struct {
		onOtherConn bool
		afterward   []string
		runs        int
	}{
		"own transaction":  {runs: 2},
		"other connection": {onOtherConn: true, runs: 1},
		// A real deadlock rolls back, and a statement that reads a table clears the session's list of errors.
		"later statement": {afterward: []string{"ROLLBACK", "SELECT 1 FROM information_schema.engines"}, runs: 2},
	} {
		t.Run(name, func(t *testing.T) {
			db, err := sql.Open("mysql", servicetest.MySQLDSN(t))
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, db.Close()) })
			inTransaction := middleware.UnitOfWork(uow.New(uow.SQL(db), dialect.MySQL), middleware.UnitOfWorkConfig{Retries: 1})

			runs := 0
			handler := inTransaction(func(msg *message.Message) ([]*message.Message, error) {
				runs++
				ctx := msg.Context()
				tx, err := uow.Tx[*sql.Tx](ctx)
				require.NoError(t, err)

				exec := tx.ExecContext
				if c.onOtherConn {
					exec = db.ExecContext
				}
				_, failure := exec(ctx, deadlock)

				for _, statement := range c.afterward {
					_, err := tx.ExecContext(ctx, statement)
					require.NoError(t, err)
				}
				return nil, failure
			})

			_, err = handler(message.NewMessage("m1", nil))

			require.EqualValues(t, 1213, dberror.MySQLNumber(err))
			require.Equal(t, c.runs, runs)
		})
	}
}
