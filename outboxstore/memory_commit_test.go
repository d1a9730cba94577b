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
			_, err = store.Complete(t.Context(), []outboxstore.Lease{c.Lease}, false)
			require.NoError(t, err)
		}
	}

	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		for _, id := range []string{"a", "b"} {
			_, err := store.Append(ctx, outboxstore.Envelope{Topic: "orders", OrderingKey: "k", Message: message.NewMessage(id, []byte("{}"))})
			require.NoError(t, err)
			require.NoError(t, uow.AfterCommit(ctx, claim))
		}
		return nil
	}))

	claim()
	claim()
	require.Equal(t, []string{"a", "b"}, ids)
}
