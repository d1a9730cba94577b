package operator_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// EditDead returns the database's error if the update fails. The dead message is unchanged.
func TestB10_EditTellsTheErrorOfTheDatabase(t *testing.T) {
	db := testdb.New(t).DB
	store := inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite))
	require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), inbox.Dead{Consumer: "billing", MessageID: "m", Error: "no rate"}))

	_, err := db.Exec(`CREATE TRIGGER audited BEFORE UPDATE ON inbox_stored
		BEGIN SELECT RAISE(ABORT, 'not permitted for this role'); END`)
	require.NoError(t, err)

	before, err := store.ReadDead(t.Context(), 1)
	require.NoError(t, err)

	_, err = store.EditDead(t.Context(), 1, inbox.Edit{Payload: []byte("x"), By: "ann"})
	require.ErrorContains(t, err, "not permitted for this role")

	after, err := store.ReadDead(t.Context(), 1)
	require.NoError(t, err)
	require.EqualExportedValues(t, before, after)
}
