package outboxstore

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestC4_CompletionWaitsOnlyIfItDelaysNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := NewMemory(uow.NewMemory())
		f, err := NewForwarder(store, &fake.Publisher{}, ForwarderConfig{BatchBytes: 1000})
		require.NoError(t, err)
		f.isSQLOutbox = true
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- f.Run(ctx) }()
		expectLeased := func(want int64, why string) {
			synctest.Wait()
			stats, err := store.Stats(t.Context())
			require.NoError(t, err)
			assert.Equal(t, Stats{Leased: want}, stats, why)
		}
		send := func(id, key string, size int) {
			_, err := store.AppendOwn(ctx, Envelope{Topic: "events", OrderingKey: key, Message: message.NewMessage(id, make([]byte, size))})
			require.NoError(t, err)
			synctest.Wait()
		}

		send("1", "", 0)
		time.Sleep(15 * time.Millisecond)
		send("2", "", 0)
		expectLeased(2, "results wait for each other")
		time.Sleep(5 * time.Millisecond)
		expectLeased(0, "the first has waited 20 ms")

		send("3", "", 0)
		send("4", "key", 0)
		expectLeased(0, "a result blocks its ordering key")

		send("5", "", 1000)
		send("6", "", 1000)
		expectLeased(0, "the results block the next claim")

		send("7", "", 0)
		stop()
		require.NoError(t, <-done)
		expectLeased(0, "a shutdown writes the result")
	})
}
