package inboxstore

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// F5: a handler that started earlier would not find its own message, so Erase would leave the payload.
func TestF5_MemoryClaimWaitsForTheInboxRow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMemory(uow.NewMemory())
		claims := make(chan []*queue.Row, 1)

		// These are the steps of Accept, with a claim between the commits of the two rows.
		require.NoError(t, m.work.Do(t.Context(), func(ctx context.Context) error {
			conn, err := m.work.Conn(ctx)
			require.NoError(t, err)
			row, _, err := m.dedup.insertOrWait(ctx, conn, inbox.Key{Consumer: "billing", MessageID: "m"})
			require.NoError(t, err)

			require.NoError(t, uow.AfterCommit(ctx, func() {
				go func() {
					request := queue.ClaimRequest{Owner: "o", Limit: 1, Lease: time.Hour}
					claimed, _ := m.queue.openQueue("billing").Claim(t.Context(), request)
					claims <- claimed
				}()
				synctest.Wait()
				require.Empty(t, claims)
			}))

			e := outboxstore.Envelope{Topic: "orders", Message: message.NewMessage("m", []byte("{}"))}
			return m.queue.appendFresh(ctx, "billing", []*memorySlot{{envelope: e, row: row}})
		}))

		require.Len(t, <-claims, 1)
	})
}
