package failures_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

func TestE10_HistoryHasOneEntryForEachDelivery(t *testing.T) {
	f := newFixture(t)
	dead, details := order.Dead()
	first := &delivery.Delivery{Context: t.Context()}

	f.Fail(first, order, delivery.Details{})
	require.NoError(t, f.Protocol.Inbox.Bury(first, dead, details))
	require.Equal(t, []string{"failed"}, f.History(order))

	dead.Error = "declined"
	require.NoError(t, f.Protocol.Inbox.Bury(first, dead, details))
	require.Equal(t, []string{"declined", "failed"}, f.History(order))
}

func TestF5_HistoryEntryHasTheTenantByWhichItIsErased(t *testing.T) {
	f := newFixture(t)

	f.Fail(t.Context(), order, delivery.Details{Tenant: "acme"})

	require.Equal(t, []string{"acme 1"}, f.Column(`SELECT tenant_id || ' ' || attempt FROM inbox_schema_attempts`))
}

func TestF5_HistoryOmitsADeliveryThatNoLongerRuns(t *testing.T) {
	t.Run("processed", func(t *testing.T) {
		f := newFixture(t)
		f.Process(order)

		f.Fail(t.Context(), order, delivery.Details{})

		require.Empty(t, f.History(order))
	})

	t.Run("lease lost", func(t *testing.T) {
		f := newFixture(t)
		f.Accept(order)
		lost, _ := f.Deliver(order)
		current, _ := f.Deliver(order)

		f.Fail(lost, order, delivery.Details{})
		require.Empty(t, f.History(order))

		f.Fail(current, order, delivery.Details{})
		require.Len(t, f.History(order), 1)
	})
}
