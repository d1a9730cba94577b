package inboxtx_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// rollBack runs fn in a transaction, and rolls that back.
func (f fixture) rollBack(fn func(context.Context)) {
	err := f.DB.Work.Do(f.t.Context(), func(ctx context.Context) error {
		fn(ctx)
		return assert.AnError
	})
	require.ErrorIs(f.t, err, assert.AnError)
}

func TestA19_OnlyAnErrorBeforeTheFirstWriteSaysThatNothingHasBegun(t *testing.T) {
	f := newFixture(t)
	f.Process(order)
	dead, details := order.Dead()
	canceled, cancel := context.WithCancel(t.Context())
	cancel()

	err := f.Protocol.Inbox.Bury(canceled, dead, details)
	require.ErrorAs(t, err, new(delivery.NotBegunError))

	err = f.Protocol.Inbox.Bury(t.Context(), dead, details)
	require.ErrorIs(t, err, delivery.ErrDuplicate)
	require.NotErrorAs(t, err, new(delivery.NotBegunError))
}

func TestB6_SeparateWriteOutlastsTheTransactionOfItsContext(t *testing.T) {
	f := newFixture(t)
	var ended context.Context
	f.rollBack(func(ctx context.Context) { ended = context.WithoutCancel(ctx) })

	f.Fail(ended, order, delivery.Details{})

	require.Equal(t, 1, f.FailureCount(order))
}

func TestB2_WriteInSavepointSharesTheFateOfItsTransaction(t *testing.T) {
	f := newFixture(t)
	from := rowformat.Intake{Consumer: "intake", MessageID: "a"}
	f.AcceptFromIntake(order, from)
	retain := func(ctx context.Context) error { return f.Protocol.Intakes().Retain(ctx, consumer, order.ID, from) }

	f.rollBack(func(ctx context.Context) { require.NoError(t, retain(ctx)) })
	require.NotContains(t, f.Column(`SELECT metadata FROM inbox_stored`)[0], "retained")

	require.NoError(t, f.DB.Work.Do(t.Context(), retain))
	require.Contains(t, f.Column(`SELECT metadata FROM inbox_stored`)[0], "retained")
}

// transactionsOnly is a driver that cannot query without a transaction.
type transactionsOnly struct{ uow.Beginner }

func TestPeekRowWorksWithAndWithoutATransaction(t *testing.T) {
	f := newFixture(t)
	f.Process(payment)
	limited := inboxstore.New(uow.New(transactionsOnly{uow.SQL(f.DB.DB)}, dialect.SQLite))

	for _, store := range []*inboxstore.Store{f.Store, limited} {
		found, err := inboxtest.Protocol(store).HasTenantKeys(t.Context(), consumer)

		require.NoError(t, err)
		require.True(t, found)
	}
}

func TestLockLimiterReturnsTheResultOfItsFunction(t *testing.T) {
	f := newFixture(t)
	f.Accept(order)
	cancel := func(ctx context.Context) error {
		_, err := f.Store.Cancel(ctx, consumer, order.ID)
		return err
	}

	f.Exec(`CREATE TRIGGER broken BEFORE UPDATE ON inbox_stored BEGIN SELECT RAISE(ABORT, 'broken table'); END`)
	require.ErrorContains(t, f.DB.Work.Do(t.Context(), cancel), "broken table")

	f.Exec(`DROP TRIGGER broken`)
	require.NoError(t, f.DB.Work.Do(t.Context(), cancel))
	require.Equal(t, []string{"a canceled"}, f.Stored())
}
