//go:build extended

package inbox_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// H6: native pgx sends the guard against a handler's commit together with BEGIN and the inbox rows.
func TestH6_RoundTripsOfASharedTransaction(t *testing.T) {
	for _, test := range []struct {
		fixture.Driver
		want int64
	}{
		{fixture.PgxNative, 3},
		{fixture.PgxNativeExec, 3},
		{fixture.PgxStdlibExec, 5},
	} {
		t.Run(test.Name, func(t *testing.T) {
			_, dsn := fixture.OpenPostgresDSN(t)
			wire, dsn := newWire(t, dsn)
			work := test.Open(t, dsn, 1).Work
			dedup := inboxtest.Protocol(inboxstore.New(work))

			transact := func(round int, liftGuard bool) error {
				keys := []inbox.Key{
					{Consumer: "billing", MessageID: fmt.Sprint("a", round)},
					{Consumer: "billing", MessageID: fmt.Sprint("b", round)},
				}
				return work.Do(t.Context(), func(ctx context.Context) error {
					_, allowCommit, err := dedup.TryBeginShared(ctx, keys)
					require.NoError(t, err)
					if !liftGuard {
						return nil
					}
					return allowCommit(ctx)
				})
			}

			// The first rounds connect and prepare statements, and any round can include a periodic check.
			const rounds = 4
			var counts []int64
			for round := range rounds {
				before := wire.asked.Load()
				require.NoError(t, transact(round, true))
				counts = append(counts, wire.asked.Load()-before)
			}
			require.Equal(t, test.want, slices.Min(counts))

			const liftGuard = false
			require.ErrorContains(t, transact(rounds, liftGuard), "Other messages share this transaction")
		})
	}
}
