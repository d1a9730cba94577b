package conformance

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/premigrated"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/storetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// RunStores runs the suites of package storetest on PostgreSQL or SQLite. They reach the statements that
// the cases of [Run] do not.
func RunStores(t *testing.T, d Driver) {
	features := storetest.Features{DeferredKeys: true, SingleWriter: d.onSQLite(), AbortsOnError: d.onPostgres(), LockTimeout: d.onPostgres()}

	open := func(t testing.TB) *uow.UnitOfWork {
		const connections = 20
		if d.onPostgres() {
			_, work := d.connect(t, premigrated.PostgresDSN(t), connections)
			return work
		}
		db, work := d.connect(t, d.newDSN(t), connections)
		require.NoError(t, migrate.Up(t.Context(), db, d.Dialect))
		return work
	}

	patient := func(work *uow.UnitOfWork) *inboxstore.Store {
		return inboxstore.New(work, inboxstore.LockWait(storetest.LongWait))
	}
	outbox := func(work *uow.UnitOfWork) *outboxstore.Store {
		return outboxstore.New(work, outboxstore.LockWait(storetest.LongWait))
	}

	t.Run("unit of work", func(t *testing.T) {
		storetest.UnitOfWork(t, storetest.UnitOfWorkHarness{Features: features, New: open})
	})

	t.Run("inbox", func(t *testing.T) {
		storetest.Inbox(t, storetest.InboxHarness{Features: features, New: func(t testing.TB) (*uow.UnitOfWork, storetest.InboxStore) {
			work := open(t)
			return work, patient(work)
		}})
	})

	t.Run("leased", func(t *testing.T) {
		storetest.Leased(t, storetest.LeasedHarness{Features: features, New: func(t testing.TB) (*uow.UnitOfWork, storetest.LeasedStore) {
			work := open(t)
			return work, inboxstore.New(work)
		}})
	})

	t.Run("stored", func(t *testing.T) {
		storetest.Stored(t, storetest.StoredHarness{Features: features, New: func(t testing.TB) (store, second storetest.StoredStore) {
			work := open(t)
			return patient(work), patient(work)
		}})
	})

	t.Run("outbox", func(t *testing.T) {
		storetest.Outbox(t, storetest.OutboxHarness{Features: features, New: func(t testing.TB) (store, second storetest.OutboxStore) {
			work := open(t)
			return outbox(work), outbox(work)
		}})
	})

	t.Run("find", func(t *testing.T) {
		storetest.Find(t, storetest.FindHarness{New: func(t testing.TB) (storetest.FindingInbox, storetest.FindingOutbox) {
			work := open(t)
			return inboxstore.New(work), outboxstore.New(work)
		}})
	})
}
