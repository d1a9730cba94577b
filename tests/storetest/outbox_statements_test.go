//go:build extended

package storetest_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// D8: every outbox statement works with all its arguments in every driver mode. The slower
// conformance suites run in only some modes.
func TestD8_OutboxStatementsInEveryMode(t *testing.T) {
	for _, d := range modes() {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()

			ctx := t.Context()
			s := outboxstore.New(d.prepare(t)(t))
			require.NoError(t, s.Check(ctx))

			payload := hostileBytes
			rich := outboxstore.Envelope{
				Topic:          hostile,
				Message:        message.NewMessage(hostile, payload),
				Tenant:         hostile,
				IdempotencyKey: hostile,
				OrderingKey:    hostile,
				ContentType:    hostile,
				Source:         hostile,
				OccurredAt:     time.UnixMicro(-1).UTC(),
				DueAt:          time.UnixMicro(1_700_000_000_123_456).UTC(),
			}
			rich.Message.Metadata.Set(hostile, hostile)

			batch := []outboxstore.Envelope{rich, rich} // duplicates exercise the "find_duplicates" statement
			for i := range 1001 {                       // too many for one statement, which exercises "reserve_numbers"
				batch = append(batch, outboxstore.Envelope{Topic: "t", Message: message.NewMessage(fmt.Sprint(i), nil)})
			}

			for range 2 {
				results, err := s.AppendOwn(ctx, batch...)
				require.NoError(t, err)
				require.Equal(t, outboxstore.AlreadyEnqueued, results[1].Outcome)
				require.Equal(t, payload, []byte(results[1].Envelope.Message.Payload))
			}

			stats, err := s.Stats(ctx)
			require.NoError(t, err)
			require.Equal(t, 1002, int(stats.Pending))

			claim := func(n int) (claimed []outboxstore.Claimed) {
				t.Helper()
				claimed, err := s.Claim(ctx, outboxstore.ClaimRequest{Owner: hostile, Limit: n, Lease: time.Minute})
				require.NoError(t, err)
				require.Len(t, claimed, n)
				return claimed
			}

			opts := storage.ClaimOptions{Filter: storage.OnlyTopics(hostile)}
			selected, err := s.Claim(ctx, queuetest.WithOptions(outboxstore.ClaimRequest{Owner: hostile, Limit: 5, Lease: time.Minute}, opts))
			if strings.HasSuffix(d.name, "first release") {
				require.ErrorContains(t, err, "custom SQL dialect")
			} else {
				require.NoError(t, err)
				require.Len(t, selected, 1)
				_, err = s.Release(ctx, []outboxstore.Release{{Lease: selected[0].Lease}})
				require.NoError(t, err)
			}

			first := claim(4)
			require.Equal(t, rich, withoutContext(first[0].Envelope, rich))

			requireOneChanged := func(n int, err error) {
				t.Helper()
				require.NoError(t, err)
				require.Equal(t, 1, n)
			}

			lease := func(i int) []outboxstore.Lease { return []outboxstore.Lease{first[i].Lease} }
			requireOneChanged(queuetest.Of(s).Renew(ctx, lease(0), time.Hour))
			requireOneChanged(queuetest.Of(s).Reject(ctx, []storage.Rejection{{
				Lease:   first[0].Lease,
				Error:   hostile,
				Allowed: 1,
			}}))
			requireOneChanged(s.Complete(ctx, lease(1), retainRows))
			requireOneChanged(s.Complete(ctx, lease(2), deleteRows))
			requireOneChanged(s.Release(ctx, []outboxstore.Release{{Lease: first[3].Lease, Delay: time.Hour}}))

			dead, err := s.List(ctx, outboxstore.Filter{
				State:       outboxstore.Dead,
				Topic:       hostile,
				Tenant:      hostile,
				OrderingKey: hostile,
				Error:       "it's",
				Age:         time.Nanosecond,
				Limit:       10,
			})
			require.NoError(t, err)
			require.Len(t, dead, 1)
			require.Equal(t, hostile, dead[0].LastError)

			row, err := s.Read(ctx, dead[0].Seq)
			require.NoError(t, err)
			require.Equal(t, payload, []byte(row.Envelope.Message.Payload))

			changed, err := s.Requeue(ctx, dead[0].Seq)
			require.NoError(t, err)
			require.Equal(t, 1, changed.Changed)

			for _, c := range claim(1002 - 3) { // one is completed, one removed, one released for later
				if c.Envelope.Topic == hostile {
					requireOneChanged(queuetest.Of(s).Reject(ctx, []storage.Rejection{{Lease: c.Lease, Error: "no", Allowed: 1}}))
				}
			}

			changed, err = s.DiscardAll(ctx, outboxstore.Filter{Topic: hostile})
			require.NoError(t, err)
			require.Equal(t, 1, changed.Changed)

			testutil.EventuallyEqual(t, "the purge of the published row", 1, func() int64 {
				n, err := s.Purge(context.Background(), outboxstore.PurgePolicy{Forwarded: time.Microsecond})
				require.NoError(t, err)
				return n
			})
		})
	}
}
