//go:build extended

package retries_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

func TestB12_BacklogCountsByConsumerAndTopic(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.postpone("orders", msg("dead"), pause)
		require.Equal(t, 1, a.changeAll(a.store.GiveUpAll))

		a.postpone("orders", msg("a"), pause)
		a.postpone("orders", ordered("b"), pause)
		a.postpone("refunds", msg("c"), pause)
		a.accept(msg("due"))
		a.consumer = "shipping"
		a.postpone("orders", msg("a"), pause)
		a.tick()
		backlog, err := a.store.Backlog(t.Context())
		require.NoError(t, err)

		for i, b := range backlog {
			require.Equal(t, b.Consumer == "billing", b.Stalled > 0, "%+v", b)
			backlog[i].Stalled = 0
		}

		require.ElementsMatch(t, []inboxstore.Backlog{
			{Consumer: "billing", Topic: "orders", Pending: 2, Dead: 1},
			{Consumer: "billing", Topic: "refunds", Pending: 1},
			{Consumer: "billing", Pending: 1},
			{Consumer: "shipping", Topic: "orders", Pending: 1},
		}, backlog)
	})
}
