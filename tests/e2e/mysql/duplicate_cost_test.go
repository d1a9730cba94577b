//go:build extended

package mysql_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestA1_DuplicateWithoutAKeyNeedsNoTemporaryTable(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))

	work := uow.New(uow.SQL(db), dialect.MySQL)
	store := inboxstore.New(work)
	key := inbox.Key{Consumer: "billing", MessageID: "m", Tenant: "acme"}
	begin := func(want inbox.Outcome) {
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			outcome, err := store.TryBegin(ctx, key)
			require.Equal(t, want, outcome)
			return err
		}))
	}

	created := func() (n int) {
		require.NoError(t, db.QueryRow(`SHOW SESSION STATUS LIKE 'Created_tmp_tables'`).Scan(new(string), &n))
		return n
	}

	begin(inbox.Fresh)

	// SHOW STATUS may create a temporary table itself
	first := created()
	before := created()
	begin(inbox.Duplicate)
	seen, err := inboxtest.Protocol(store).Seen(t.Context(), key)
	require.NoError(t, err)
	require.True(t, seen)
	require.Equal(t, before-first, created()-before)
}
