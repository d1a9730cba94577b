package outboxstore_test

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestC7_MemoryClaimDuringACommitKeepsTheOrder(t *testing.T) {
	work := uow.NewMemory()
	store := outboxstore.NewMemory(work)

	var ids []string
	claim := func() {
		claimed, err := store.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "o", Limit: 1, Lease: time.Hour})
		require.NoError(t, err)
		for _, c := range claimed {
			ids = append(ids, c.Envelope.Message.UUID)
			const keepRow = false
			_, err = store.Complete(t.Context(), []outboxstore.Lease{c.Lease}, keepRow)
			require.NoError(t, err)
		}
	}

	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		for _, id := range []string{"a", "b"} {
			msg := message.NewMessage(id, []byte("{}"))
			_, err := store.Append(ctx, outboxstore.Envelope{Topic: "orders", OrderingKey: "k", Message: msg})
			require.NoError(t, err)
			require.NoError(t, uow.AfterCommit(ctx, claim))
		}
		return nil
	}))

	claim()
	claim()

	require.Equal(t, []string{"a", "b"}, ids)
}
