//go:build extended

package ent_test

import (
	"errors"
	"testing"

	entsql "entgo.io/ent/dialect/sql"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestA7_ConflictInEntsTransactionRerunsTheHandler(t *testing.T) {
	db := open(t, "postgres", servicetest.PostgresDSN(t))
	b := newBench(t, db, dialect.Postgres, uow.SQL(db))
	driver := entsql.OpenDB("postgres", uow.Ambient(b.work))
	t.Cleanup(func() { require.NoError(t, driver.Close()) })

	runs := 0
	handler := middleware.UnitOfWork(b.work, middleware.UnitOfWorkConfig{})(func(msg *message.Message) ([]*message.Message, error) {
		runs++
		if runs > 1 {
			return nil, nil
		}

		tx, err := driver.Tx(msg.Context())
		require.NoError(t, err)
		err = tx.Exec(msg.Context(), "DO $$ BEGIN RAISE 'planned' USING ERRCODE = '40P01'; END $$", []any{}, nil)
		return nil, errors.Join(err, tx.Rollback())
	})

	_, err := handler(message.NewMessage("m1", nil))

	require.NoError(t, err)
	require.Equal(t, 2, runs)
}
