//go:build extended

package postgres_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// D8: the guard of a shared transaction is a cursor, which must not outlive the transaction on a pooled connection.
func TestD8_PgBouncerGuardsASharedTransaction(t *testing.T) {
	keys := []inbox.Key{{Consumer: "billing", MessageID: "a"}, {Consumer: "billing", MessageID: "b"}}
	for _, way := range fixture.PoolerDrivers {
		t.Run(way.Name, func(t *testing.T) {
			direct, db := throughPooler(t, way)
			dedup := inboxtest.Protocol(inboxstore.New(db.Work))

			commitEarly := func(ctx context.Context) error {
				_, _, err := dedup.TryBeginShared(ctx, keys)
				return err
			}
			require.ErrorContains(t, db.Work.Do(t.Context(), commitEarly), "Other messages share this transaction")

			// In the second round, no handler would run.
			for _, want := range []inbox.Outcome{inbox.Fresh, inbox.Duplicate} {
				require.NoError(t, db.Work.Do(t.Context(), func(ctx context.Context) error {
					outcomes, allowCommit, err := dedup.TryBeginShared(ctx, keys)
					require.NoError(t, err)
					require.Equal(t, []inbox.Outcome{want, want}, outcomes)
					return allowCommit(ctx)
				}))
			}

			var rows int
			require.NoError(t, direct.Get(&rows, "SELECT count(*) FROM inbox_messages"))
			require.Equal(t, len(keys), rows)
		})
	}
}
