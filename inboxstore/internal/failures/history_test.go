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

	f.fail(first, order, delivery.Details{})
	require.NoError(t, f.Protocol.Inbox.Bury(first, dead, details))
	require.Equal(t, []string{"failed"}, f.history(order))

	dead.Error = "declined"
	require.NoError(t, f.Protocol.Inbox.Bury(first, dead, details))
	require.Equal(t, []string{"declined", "failed"}, f.history(order))
}

func TestF5_HistoryEntryHasTheTenantByWhichItIsErased(t *testing.T) {
	f := newFixture(t)

	f.fail(t.Context(), order, delivery.Details{Tenant: "acme"})

	require.Equal(t, []string{"acme 1"}, f.column(`SELECT tenant_id || ' ' || attempt FROM inbox_schema_attempts`))
}

func TestF5_HistoryOmitsADeliveryThatNoLongerRuns(t *testing.T) {
	t.Run("processed", func(t *testing.T) {
		f := newFixture(t)
		f.Process(order)

		f.fail(t.Context(), order, delivery.Details{})

		require.Empty(t, f.history(order))
	})

	t.Run("lease lost", func(t *testing.T) {
		f := newFixture(t)
		f.Accept(order)
		lost, _ := f.deliver(order)
		current, _ := f.deliver(order)

		f.fail(lost, order, delivery.Details{})
		require.Empty(t, f.history(order))

		f.fail(current, order, delivery.Details{})
		require.Len(t, f.history(order), 1)
	})
}
