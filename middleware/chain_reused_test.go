package middleware_test

import (
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

func TestA27_ChainStoresAReusedIDUnlessItIsAccepted(t *testing.T) {
	// deliverTwoPayloads checks that only the first payload of an ID takes effect, and returns the dead letters.
	deliverTwoPayloads := func(t *testing.T, accepted []string) []inboxstore.DeadRow {
		b := stagetest.NewBench(t)
		chain := b.FullChain(t, func(c *middleware.ChainConfig) { c.AcceptWarnings = accepted })
		broker := stagetest.StartRouter(t, stagetest.WriteEffect, chain...)

		require.True(t, broker.Deliver(t, message.NewMessage("m", []byte("first"))))
		require.True(t, broker.Deliver(t, message.NewMessage("m", []byte("second"))))
		b.RequireEffects(t, "m")

		dead, err := b.Store.ListDead(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		for i, row := range dead { // a list omits the payloads
			dead[i], err = b.Store.ReadDead(t.Context(), row.Seq)
			require.NoError(t, err)
		}
		return dead
	}

	t.Run("by default", func(t *testing.T) {
		dead := deliverTwoPayloads(t, nil)

		require.Len(t, dead, 1)
		stored := dead[0].Envelope.Message
		require.True(t, strings.HasPrefix(stored.UUID, "reused-"), stored.UUID)
		require.Equal(t, "second", string(stored.Payload))
		require.Contains(t, dead[0].LastError, "message_id_reused")
	})

	t.Run("accepted", func(t *testing.T) {
		dead := deliverTwoPayloads(t, []string{"message_id_reused"})

		require.Empty(t, dead)
	})
}
