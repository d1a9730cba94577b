package storetest

import (
	"database/sql"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A21: MixesRows matches the driver's actual behavior: whether open rows hide the error of the next statement.
func TestA21_DriversThatMixUpOpenRows(t *testing.T) {
	for _, driver := range []string{"postgres", "pgx"} {
		t.Run(driver, func(t *testing.T) {
			db, err := sql.Open(driver, servicetest.PostgresDSN(t))
			require.NoError(t, err)
			defer func() { require.NoError(t, db.Close()) }()

			mixes, err := backend.Of(uow.New(uow.SQL(db), dialect.Postgres)).MixesRows(t.Context())
			require.NoError(t, err)
			require.LessOrEqual(t, db.Stats().OpenConnections, 1)

			tx, err := db.Begin()
			require.NoError(t, err)
			defer func() { _ = tx.Rollback() }()

			rows, err := tx.Query(`SELECT 1`)
			require.NoError(t, err)
			defer func() { _ = rows.Close() }() // the rows must stay open during the next statement

			require.True(t, rows.Next())
			require.NoError(t, rows.Err())

			_, err = tx.Exec(`SELECT 1/0`)
			require.Equal(t, mixes, err == nil, "the failure of the next statement is overlooked: %v", err)
		})
	}
}
