package claimtest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// LockedRows tests that a row which an open transaction has locked does not hold back other rows. The
// outbox must be empty, and on PostgreSQL.
func LockedRows(t *testing.T, out *outboxstore.Store) {
	besideLocked := func(filter storage.TopicFilter, locked row, others ...row) {
		t.Helper()

		add(t, out, append([]row{locked}, others...)...)

		require.NoError(t, out.UnitOfWork().Do(t.Context(), func(tx context.Context) error {
			_, err := out.Cancel(tx, locked.topic, locked.id)
			require.NoError(t, err)

			leased := 0
			for range 2 * len(others) {
				request := outboxstore.ClaimRequest{Owner: "test", Limit: 1, Lease: time.Hour}
				claimed, err := out.Claim(t.Context(), queuetest.WithOptions(request, storage.ClaimOptions{Filter: filter}))
				require.NoError(t, err)
				leased += len(claimed)
			}

			require.Equal(t, len(others), leased, "beside %s", locked.id)
			return nil
		}))
	}

	besideLocked(storage.TopicFilter{}, row{id: "keyed", topic: "orders", key: "a"}, row{id: "b", key: "b"}, row{id: "c", key: "c"}, row{id: "d", key: "d"})
	besideLocked(storage.ExceptTopics("paused"),
		row{id: "filtered", topic: "mail", age: time.Hour}, row{id: "x"}, row{id: "y"}, row{id: "z"})
}
