//go:build extended

package mysql_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// sql_safe_updates rejects none of the library's statements and still protects the application's.
func TestSafeUpdates(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t)+"?sql_safe_updates=1")
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	work := uow.New(uow.SQL(db), dialect.MySQL)
	in := inboxstore.New(work)
	out := outboxstore.New(work)

	_, err := out.AppendOwn(t.Context(), order("1"), order("2"))
	require.NoError(t, err)
	claimed, err := out.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "forwarder", Limit: 10, Lease: time.Hour})
	require.NoError(t, err)
	require.Len(t, claimed, 2)
	_, err = out.Complete(t.Context(), []outboxstore.Lease{claimed[0].Lease, claimed[1].Lease}, true)
	require.NoError(t, err)
	_, err = out.Purge(t.Context(), outboxstore.PurgePolicy{Forwarded: time.Microsecond})
	require.NoError(t, err)
	require.Zero(t, count(t, db, `SELECT COUNT(*) FROM outbox_messages`))

	_, err = in.AcceptOwn(t.Context(), accepted("1"), accepted("2"))
	require.NoError(t, err)
	require.NoError(t, inboxtest.Protocol(in).Bury(t.Context(), died("3", "")))
	_, err = in.ReplayAllDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Equal(t, 3, count(t, db, `SELECT COUNT(*) FROM inbox_stored WHERE state = 'accepted'`))

	_, err = db.Exec(`DELETE FROM inbox_stored`)
	require.EqualValues(t, 1175, dberror.MySQLNumber(err), "%v", err)
}

func TestD3_DownWithSafeUpdates(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t)+"?sql_safe_updates=1")
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	require.NoError(t, migrate.Down(t.Context(), db, dialect.MySQL))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	require.NoError(t, inboxstore.New(uow.New(uow.SQL(db), dialect.MySQL)).Check(t.Context()))
}
